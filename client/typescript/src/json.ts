// The JSON form of an application's values, for message bodies and job results.

import { types } from "node:util";

/** A Buffer, any other typed array, a DataView or an ArrayBuffer. */
export type Binary = ArrayBufferView | ArrayBufferLike;

export function isBinary(value: unknown): value is Binary {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

export function toBase64(bytes: Binary): string {
  const buffer = ArrayBuffer.isView(bytes) ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength) : Buffer.from(bytes);
  return buffer.toString("base64");
}

/** Sees each part of a value, before and after its toJSON. */
type Check = (original: unknown, value: unknown, key: string, parent: unknown) => void;

/** Like JSON.stringify, but it writes bytes as base64, a bigint as a number, a Set as an array and a Map as an object. */
export function formatJSON(root: unknown, check?: Check): string {
  function replace(this: Record<string, unknown>, key: string, value: unknown): unknown {
    const original = this[key]; // before toJSON, which a Buffer has
    if (isBinary(original)) return toBase64(original);

    check?.(original, value, key, this);
    // eslint-disable-next-line @typescript-eslint/no-unsafe-call -- ESLint's TypeScript 6 has no type for rawJSON
    if (typeof value === "bigint") return JSON.rawJSON(String(value));
    if (types.isSet(value)) return [...value];
    return types.isMap(value) ? Object.fromEntries(value) : value;
  }

  return JSON.stringify(root, replace) ?? "";
}

/** Like formatJSON, but it throws where that would write null, {} or nothing in place of a value. */
export function formatStrictJSON(root: unknown): string {
  if (root === undefined) throw new TypeError("the body is undefined, which has no JSON form");

  return formatJSON(root, (original, value, key, parent) => {
    if (value === undefined && !Array.isArray(parent)) return; // an optional property

    const loss = types.isDate(original) && value === null ? "an invalid Date" : describeLoss(value);
    if (!loss) return;
    const place = key ? `"${key}" in the body` : "the body";
    throw new TypeError(`${place} is ${loss}, which has no JSON form; use an object, array, string, number or bytes`);
  });
}

/** Names a value whose content JSON would lose, and returns undefined for any other. */
function describeLoss(value: unknown): string | undefined {
  if (value === undefined) return "undefined";
  if (typeof value === "number" && !Number.isFinite(value)) return String(value);
  if (typeof value === "function" || typeof value === "symbol") return `a ${typeof value}`;
  if (typeof value !== "object" || value === null || Array.isArray(value) || types.isSet(value)) return undefined;

  if (types.isMap(value)) {
    const hasPlainKeys = [...value.keys()].every((key) => ["string", "number", "bigint"].includes(typeof key));
    return hasPlainKeys ? undefined : "a Map with keys that are not strings or numbers";
  }

  // A Promise, an Error, a Blob or a class with only private fields keeps its content where JSON does not look.
  const prototype: unknown = Object.getPrototypeOf(value);
  const isInstance = prototype !== null && Object.getPrototypeOf(prototype) !== null;
  const isOpaque = types.isNativeError(value) || types.isPromise(value) || Object.keys(value).length === 0;
  return isInstance && isOpaque ? `an instance of ${value.constructor.name}` : undefined;
}
