// How the SDK calls the application's handlers and callbacks.

import { AsyncResource } from "node:async_hooks";
import { types } from "node:util";

import { type Trace, withTrace } from "./opentelemetry.js";

/** The SDK does not iterate it, because what it yields may be effects that only its own framework can execute. */
export const RETURNED_GENERATOR = "the handler returned a generator, whose body has not run; iterate it, or use a plain or async function";

/** A handler of messages, runs or configuration changes. */
export class Handler<Input> {
  readonly #handle: (input: Input) => unknown;
  readonly #origin = new AsyncResource("NekoQHandler");

  /** Throws a TypeError if calling `handle` would not run its body. */
  constructor(name: string, handle: (input: Input) => unknown) {
    checkHandler(name, handle);
    this.#handle = handle;
  }

  /**
   * Runs the handler to its end, in the given trace. Each call starts in the async context in which the handler was
   * created. It would otherwise see what an earlier call has stored with `enterWith`, such as another tenant.
   */
  call(input: Input, readTrace?: () => Trace): Promise<unknown> {
    const run = () => withTrace(readTrace, () => runHandler(this.#handle, input));

    // With --no-async-context-frame, enterWith changes the current resource, so calls must not share one.
    return this.#origin.runInAsyncScope(() => new AsyncResource("NekoQHandlerCall").runInAsyncScope(run));
  }
}

/** Throws a TypeError for anything whose body a call does not run. */
export function checkHandler(name: string, handle: unknown): void {
  if (typeof handle !== "function") {
    throw new TypeError(`${name} must be a function, but it is ${types.isPromise(handle) ? "a promise" : typeof handle}`);
  }
  if (types.isGeneratorFunction(handle)) {
    throw new TypeError(`${name} is a generator function, whose body would never run; use a plain or async function`);
  }
  if (/^class[\s{]/.test(Function.prototype.toString.call(handle))) {
    throw new TypeError(`${name} is a class; pass a function that calls a method of an instance`);
  }
}

/** Calls a handler, and rejects if it has only returned something that would do the work. */
export async function runHandler<Input>(handle: (input: Input) => unknown, input: Input): Promise<unknown> {
  const result = await handle(input);
  if (typeof result === "function") {
    throw new TypeError("the handler returned a function, whose body has not run; call it, or pass it as the handler");
  }
  if (isGenerator(result)) throw new TypeError(RETURNED_GENERATOR);
  return result;
}

/** It goes by the methods, because the generators that a compiler emits for older targets are plain objects. */
export function isGenerator(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (!(Symbol.iterator in value) && !(Symbol.asyncIterator in value)) return false;

  const methods = value as Partial<Generator>;
  return typeof methods.next === "function" && typeof methods.throw === "function";
}
