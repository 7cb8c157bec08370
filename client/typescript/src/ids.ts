import { decodeBody } from "./encoding.js";
import { ConflictError, ForbiddenError } from "./errors.js";
import { type AnyCase, checkOptions, toInput } from "./options.js";
import type { Abortable, Input, Output, Transport } from "./transport.js";

const ID_OPTIONS = ["idempotencyKey", "signal"] as const;
const SET_OPTIONS = ["allowLower", "signal"] as const;

export interface IDOptions extends Abortable {
  /** A call with the same key, such as an order's ID, returns the same result for 24 hours. */
  idempotencyKey?: string;
}

export interface SetCounterOptions extends Abortable {
  /** Lets a sequence go back, although it can then issue numbers a second time. */
  allowLower?: boolean;
}

/** ID generators. IDs are strings, whatever their kind. */
export class IDs {
  readonly #transport: Transport;
  readonly #gapless = new Set<string>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Creates a generator, unless it exists with the same kind and options. */
  async create(name: string, kind: string, options: AnyCase<Input<"numgen-create-put">["options"]> & Abortable = {}): Promise<void> {
    const { signal, ...rest } = options;
    const generator = await this.#transport.call("numgen-create-put", toInput("numgen-create-put", { name, kind, options: rest }), { signal });
    if (generator.warning) this.#transport.settings.warn(`generator "${name}": ${generator.warning}`);
  }

  /** Sets the next number of a sequence or segment, which ends its wait after a restore. */
  async set(name: string, next: number | bigint | string, options: SetCounterOptions = {}): Promise<void> {
    const { allowLower = false, signal } = checkOptions(options, SET_OPTIONS);
    await this.#transport.call("numgen-set", { name, next: String(next), allow_lower: allowLower }, { signal });
  }

  async next(name: string, options?: IDOptions): Promise<string> {
    return (await this.batch(name, 1, options))[0] as string;
  }

  /** Returns up to 10,000 IDs. An unknown name creates a generator and logs a warning. */
  async batch(name: string, count: number, options: IDOptions = {}): Promise<string[]> {
    const { idempotencyKey: key, signal } = checkOptions(options, ID_OPTIONS);
    const response = await this.#transport.request("numgen-ids", { name, count }, { key, signal });
    if (response.headers["nekoq-generator-created"]) {
      this.#transport.settings.warn(`created the generator "${name}" with the default kind; see ids.create`);
    }
    return (decodeBody(response) as Output<"numgen-ids">).ids;
  }

  /** Returns the next number of an existing generator that leaves no gaps. */
  async invoiceNumber(name: string, options: IDOptions = {}): Promise<string> {
    if (!this.#gapless.has(name)) {
      await this.#checkGapless(name, checkOptions(options, ID_OPTIONS).signal);
      this.#gapless.add(name);
    }
    return this.next(name, options);
  }

  async #checkGapless(name: string, signal: AbortSignal | undefined): Promise<void> {
    let kind: string;
    try {
      const generator = await this.#transport.call("numgen-get", { name }, { signal });
      kind = generator.kind === "format" ? (generator.options.of ?? "sequence") : generator.kind;
    } catch (error) {
      if (error instanceof ForbiddenError) return; // generating needs only the permission to write
      throw error;
    }

    if (kind !== "sequence") {
      throw new ConflictError("failed_precondition", `the generator "${name}" is of kind ${kind}, which leaves gaps; use a sequence`);
    }
  }
}
