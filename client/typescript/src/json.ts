// The JSON form of an application's values, for message bodies and job results.

import { types } from "node:util";

/** A Buffer, any other typed array, a DataView or an ArrayBuffer. */
export type Binary = ArrayBufferView | ArrayBufferLike;

export function isBinary(value: unknown): value is Binary {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

/** Returns a Buffer that shares the memory of the bytes. */
export function viewOf(bytes: Binary): Buffer {
  return ArrayBuffer.isView(bytes) ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength) : Buffer.from(bytes);
}

export function toBase64(bytes: Binary): string {
  return viewOf(bytes).toString("base64");
}

/** A value that is nested more deeply may have a cycle, and is left to the slower path. */
const MAX_PLAIN_DEPTH = 64;

/** Returns what to write for a value that JSON cannot hold, or throws. `loss` names the value, and `path` has the keys that lead to it. */
type OnLoss = (value: unknown, loss: string, path: string[]) => unknown;

/** An object or array that is being written, and its key in its parent. */
interface Ancestor {
  value: object;
  key: string;
}

/** Like JSON.stringify, but it writes bytes as base64, a bigint as a number, a Set as an array and a Map as an object. */
function stringify(root: unknown, onLoss: OnLoss): string {
  // A replacer makes JSON.stringify several times slower.
  return isPlain(root, MAX_PLAIN_DEPTH) ? JSON.stringify(root) : stringifyWithReplacer(root, onLoss);
}

/** Whether JSON.stringify alone writes a value as the replacer would. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value !== "object") return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
  if (value === null) return true;
  if (depth === 0) return false;

  const { toJSON } = value as { toJSON?: unknown };
  if (toJSON !== undefined) return toJSON === Date.prototype.toJSON && types.isDate(value) && !Number.isNaN(value.getTime());

  if (Array.isArray(value)) {
    // Unlike every(), this visits the holes of a sparse array.
    for (const element of value) {
      if (!isPlain(element, depth - 1)) return false;
    }
    return true;
  }

  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) {
    const field = (value as Record<string, unknown>)[key];
    if (field !== undefined && !isPlain(field, depth - 1)) return false;
  }
  return true;
}

function stringifyWithReplacer(root: unknown, onLoss: OnLoss): string {
  const ancestors: Ancestor[] = [];

  function pathTo(key: string): string[] {
    const keys = [...ancestors.map((ancestor) => ancestor.key), key];
    return keys.slice(1); // the root has no key
  }

  function replace(this: Record<string, unknown>, key: string, value: unknown): unknown {
    const original = this[key]; // before toJSON, which a Buffer has
    if (typeof original === "string" || typeof original === "boolean" || Number.isFinite(original)) return value;
    if (isBinary(original)) return toBase64(original);
    if (isBinary(value)) return toBase64(value);

    // JSON.stringify does not say when it has finished an object.
    while (ancestors.length > 0 && ancestors.at(-1)?.value !== this) ancestors.pop();

    const isProperty = ancestors.length > 0 && !Array.isArray(this);
    if (value === undefined && isProperty) return undefined; // an optional property

    const loss = types.isDate(original) && value === null ? "an invalid Date" : describeLoss(value);
    const plain = toPlain(loss ? onLoss(value, loss, pathTo(key)) : value);
    if (typeof plain === "object" && plain !== null) ancestors.push({ value: plain, key });
    return plain;
  }

  return JSON.stringify(root, replace) ?? "";
}

function toPlain(value: unknown): unknown {
  // eslint-disable-next-line @typescript-eslint/no-unsafe-call -- ESLint's TypeScript 6 has no type for rawJSON
  if (typeof value === "bigint") return JSON.rawJSON(String(value));
  if (types.isSet(value)) return [...value];
  return types.isMap(value) ? Object.fromEntries(value) : value;
}

function noJSONForm(root: string, path: string[], loss: string): TypeError {
  const keys = path.map((key) => JSON.stringify(key)).join(".");
  const place = keys ? `${keys} in ${root}` : root;
  return new TypeError(`${place} is ${loss}, which has no JSON form; use an object, array, string, number or bytes`);
}

/** Returns the JSON of a message body. It throws where JSON.stringify would write null, {} or nothing for a value. */
export function formatStrictJSON(body: unknown): string {
  return stringify(body, (_value, loss, path) => {
    throw noJSONForm("the body", path, loss);
  });
}

/**
 * Returns the JSON of a job's result, whose work is done. As in Python, NaN becomes null, and an object such as an Error
 * becomes its text. It throws for a cycle, and for a Map that would lose entries.
 */
export function formatJSON(result: unknown): string {
  return stringify(result, (value, loss, path) => {
    if (types.isMap(value) && hasCollidingKeys(value)) throw noJSONForm("the result", path, loss);
    return textOfOpaque(value) ?? value;
  });
}

/** Returns the text of an object that would be written as {}, unless that text says nothing either. */
function textOfOpaque(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null || types.isMap(value) || types.isBoxedPrimitive(value)) return undefined;
  if (Object.keys(value).length > 0) return undefined;

  // eslint-disable-next-line @typescript-eslint/no-base-to-string -- the next line handles that text
  const text = String(value);
  return text === "[object Object]" ? undefined : text;
}

/** Names a value whose content JSON would lose, and returns undefined for any other. */
function describeLoss(value: unknown): string | undefined {
  if (value === undefined) return "undefined";
  if (typeof value === "number" && !Number.isFinite(value)) return String(value);
  if (typeof value === "function" || typeof value === "symbol") return `a ${typeof value}`;
  if (typeof value !== "object" || value === null || Array.isArray(value) || types.isSet(value)) return undefined;

  if (types.isMap(value)) {
    const hasPlainKeys = value.keys().every((key) => ["string", "number", "bigint"].includes(typeof key));
    if (!hasPlainKeys) return "a Map with keys that are not strings or numbers";
    return hasCollidingKeys(value) ? 'a Map with keys that have the same text, like 1 and "1"' : undefined;
  }

  const prototype: unknown = Object.getPrototypeOf(value);
  const isInstance = prototype !== null && Object.getPrototypeOf(prototype) !== null;
  if (!isInstance) return undefined;

  // A Promise, an Error, a Blob or a class with only private fields keeps its content where JSON does not look.
  const isOpaque = types.isNativeError(value) || types.isPromise(value) || Object.keys(value).length === 0;
  return isOpaque ? `an instance of ${value.constructor.name || "an unnamed class"}` : undefined;
}

function hasCollidingKeys(map: Map<unknown, unknown>): boolean {
  if (map.keys().every((key) => typeof key === "string")) return false;
  return new Set(map.keys().map(String)).size < map.size;
}
