// Checks of what users pass. JavaScript has no types at run time, and a dropped option may have been a condition.

import { InvalidArgumentError } from "./errors.js";
import { FIELDS, type OperationName, type Operations, OPERATIONS } from "./generated.js";

export type Input<Name extends OperationName> = Operations[Name]["request"];

export interface Abortable {
  /** Makes the call reject with the signal's reason. A write may still take effect. */
  signal?: AbortSignal;
}

type CamelCase<Name> = Name extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<CamelCase<Tail>>}` : Name;

/** A type of the REST API whose fields may also be written in camelCase. */
export type AnyCase<T> = T extends string | number | boolean | Uint8Array | null | undefined
  ? T
  : T extends readonly (infer Element)[]
    ? AnyCase<Element>[]
    : unknown extends T
      ? T
      : { [Name in keyof T as Exclude<Name, `${string}_${string}`>]: AnyCase<T[Name]> } & {
          [Name in keyof T as Name extends `${string}_${string}` ? Name | CamelCase<Name> : never]?: AnyCase<T[Name]>;
        };

/** The fields of an update. One that is omitted or undefined is kept, and null restores its default. */
export type Changes<T> = { [Name in keyof T]?: T[Name] | null };

const contexts = new WeakSet<object>();

/** Lets a message, a run or a held lock be passed as options, for its signal. */
export function asContext<T extends object>(context: T): T {
  contexts.add(context);
  return context;
}

/** Returns the options if all of them have one of the names. */
export function checkOptions<T extends object>(options: T, names: readonly (keyof T & string)[]): T {
  if (typeof options !== "object") throw new TypeError(`pass an object of options: ${names.join(", ")}`);
  if (contexts.has(options)) return options;
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || names.some((known) => known === name)) continue;
    throw new TypeError(`unknown option "${name}"; the options are ${names.join(", ")}`);
  }
  return options;
}

/** Rejects a Map or a Headers object. JSON.stringify would write it as {}, and so drop its entries. */
export function checkPlainMap(name: string, value: unknown): void {
  const isCollection = typeof value === "object" && value !== null && Symbol.iterator in value;
  if (isCollection && "get" in value) throw new TypeError(`${name} must be a plain object; use Object.fromEntries(${name})`);
}

export const onlySignal = (options: Abortable = {}): Abortable => checkOptions(options, ["signal"]);

/** Gives the fields of an input the REST API's names, and rejects unknown ones. The keys of maps stay as they are. */
export function toInput<Name extends OperationName>(operation: Name, input: object): Input<Name> {
  return rename(operation, input, (field, type, known) => {
    const message = `${type} has no parameter "${field}"; it has: ${known.join(", ") || "none"}`;
    if (OPERATIONS[operation].body !== "json") throw new TypeError(message);
    throw new InvalidArgumentError("unknown_field", message, { status: 400, fields: [{ field }] });
  }) as Input<Name>;
}

/** Completes the changes from a response, because a PUT replaces all fields of its body. */
export function withStored<Name extends OperationName>(operation: Name, changes: object, stored: object): Input<Name> {
  const fields = FIELDS[operation] ?? {};
  const kept = Object.entries(stored).filter(([name]) => Object.hasOwn(fields, name));
  const merged = new Map<string, unknown>([...kept, ...Object.entries(changes)]);
  return Object.fromEntries([...merged].filter(([, value]) => value !== null));
}

function rename(type: string, value: unknown, onUnknown?: (field: string, type: string, known: string[]) => void): unknown {
  if (!type || typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((element) => rename(type, element, onUnknown));
  if (type.startsWith("*")) {
    return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, rename(type.slice(1), one, onUnknown)]));
  }
  const fields = Object.hasOwn(FIELDS, type) ? FIELDS[type] : undefined;
  if (!fields) return value;

  const renamed = new Map<string, unknown>();
  for (const [given, member] of Object.entries(value)) {
    if (member === undefined) continue;
    const snakeCase = given.replace(/[A-Z]+/g, (letters) => `_${letters.toLowerCase()}`);
    const name = Object.hasOwn(fields, snakeCase) ? snakeCase : given;
    checkPlainMap(name, member);
    if (renamed.has(name)) throw new TypeError(`${type} has "${name}" in two spellings; pass one`);
    if (!Object.hasOwn(fields, name)) onUnknown?.(name, type, Object.keys(fields));
    renamed.set(name, rename(Object.hasOwn(fields, name) ? (fields[name] ?? "") : "", member, onUnknown));
  }

  // A step may have more fields than the route of its operation, so the server checks them.
  if (type === "Step") renamed.set("with", rename(String(renamed.get("do")).replace(/[._]/g, "-"), renamed.get("with")));
  return Object.fromEntries(renamed);
}
