import { invalid } from "./error.js";
import type { AttributeValue, Filter } from "./types.js";

/**
 * A filter whose values travel as parameters, so that they need no quotes and cannot change its meaning.
 *
 * @example where`brand = ${brand} and price < ${most} and id not in ${seen}`
 */
export function where(parts: TemplateStringsArray, ...values: (AttributeValue | readonly (number | Date)[])[]): Filter {
  if (values.some((value) => value === undefined || value === null)) throw invalid(`a value is missing in ${parts.join("…")}`);
  // The space ends the parameter's name.
  const text = parts.reduce((text, part, i) => `${text}$p${i}${/^\w/.test(part) ? " " : ""}${part}`);
  return { text, parameters: Object.fromEntries(values.map((value, i) => [`p${i + 1}`, value])) };
}
