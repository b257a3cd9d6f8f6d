import { invalidArgument } from "./error.js";
import type { AttributeValue, Filter } from "./types.js";

/**
 * Creates a filter whose values are sent as parameters. They need no quoting, and cannot inject conditions.
 *
 * @example where`brand = ${brand} and price < ${maxPrice} and id not in ${seen}`
 */
export function where(parts: TemplateStringsArray, ...values: (AttributeValue | readonly (number | Date)[])[]): Filter {
  if (values.some((value) => value === undefined || value === null))
    throw invalidArgument(`a value is missing in ${parts.join("…")}`);
  // Insert the placeholders $p1, $p2 and so on. Add a space if the following text would become part of the name.
  const text = parts.reduce((text, part, i) => `${text}$p${i}${/^\w/.test(part) ? " " : ""}${part}`);
  return { text, parameters: Object.fromEntries(values.map((value, i) => [`p${i + 1}`, value])) };
}
