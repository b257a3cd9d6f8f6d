// Prints src/openapi.ts.

import openapiTS, { astToString } from "openapi-typescript";
import { serve } from "./server.js";

const server = await serve();
const document = await (await fetch(`${server.url}/v1/openapi.json`)).text();
await server.stop();
// A field with a default may be left out of a request.
const types = astToString(await openapiTS(document, { defaultNonNullable: false }));
process.stdout.write(`// Generated from /v1/openapi.json by \`client/typescript/check generate\`. Do not edit.\n\n${types}`);
