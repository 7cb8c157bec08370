// Conditions and operations for kv.txn. The types in `api` describe all the others.

import { type Data, toBuffer } from "./encoding.js";
import type { Condition, Operation } from "./generated.js";
import { checkOptions } from "./options.js";
import { type Duration, formatDuration } from "./time.js";

/** The server takes a missing value as empty. */
function encode(value: Data): string | undefined {
  return toBuffer(value).toString("base64") || undefined;
}

export function exists(key: string): Condition {
  return { key, target: "mod_revision", is: "greater", number: 0 };
}

export function missing(key: string): Condition {
  return revisionIs(key, 0);
}

export function revisionIs(key: string, revision: number): Condition {
  return { key, target: "mod_revision", number: revision };
}

export function valueIs(key: string, value: Data): Condition {
  return { key, target: "value", value: encode(value) };
}

export function get(key: string): Operation {
  return { range: { key } };
}

export function put(key: string, value: Data, options: { ttl?: Duration } = {}): Operation {
  const { ttl } = checkOptions(options, ["ttl"]);
  return { put: { key, value: encode(value), ttl: formatDuration("ttl", ttl) } };
}

function remove(key: string): Operation {
  return { delete: { key } };
}

export { remove as delete };
