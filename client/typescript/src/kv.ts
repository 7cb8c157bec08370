import { Background, type Stoppable, type Supervisor } from "./background.js";
import { type Data, parseJSON, toBuffer } from "./encoding.js";
import { hasCode } from "./errors.js";
import type { Condition, KeyVersion, Operation } from "./generated.js";
import type { HeldLock } from "./locks.js";
import { type AnyCase, checkOptions, onlySignal, toInput } from "./options.js";
import { type Duration, formatDuration } from "./time.js";
import { type Abortable, type Input, LONG_POLL, type Output, type Transport } from "./transport.js";

/** Ten times the server's default, which nearly halves the time of a long list. */
const PAGE_SIZE = 1000;

type Item = Pick<KeyVersion, "key" | "value" | "mod_revision">;

export class Entry {
  readonly key: string;
  readonly value: Buffer;
  /** The revision of the key's last change, for `compareAndSet`. */
  readonly revision: number;

  constructor(item: Item) {
    this.key = item.key;
    this.value = Buffer.from(item.value ?? "", "base64");
    this.revision = item.mod_revision;
  }

  get text(): string {
    return this.value.toString();
  }

  /** Parses the value. Integers beyond 2^53 become strings. */
  json(): unknown {
    return parseJSON(this.text);
  }
}

export class WatchEvent extends Entry {
  constructor(
    /** After a reset, discard what you know: a put follows for each existing key. */
    readonly type: "put" | "delete" | "reset",
    item: Item,
    /** Store it once the event is handled, and pass it as `after` to continue without a gap. */
    readonly position = 0,
  ) {
    super(item);
  }
}

export interface WriteOptions extends Abortable {
  /** Write only if the key is at this revision; 0 means that it does not exist. */
  ifRevision?: number;
  /** Write only while this lock or leadership is held. */
  holding?: Pick<HeldLock, "kind" | "name" | "token">;
}

export interface Transaction extends Omit<WriteOptions, "ifRevision"> {
  when?: AnyCase<Condition>[];
  then?: AnyCase<Operation>[];
  otherwise?: AnyCase<Operation>[];
}

export interface TxnResult {
  succeeded: boolean;
  revision: number;
  /** What the operations have read, by key. */
  entries: Map<string, Entry>;
}

function conditions({ ifRevision, holding }: WriteOptions) {
  return { if_revision: ifRevision, ...(holding && { [`if_${holding.kind}`]: holding.name, token: holding.token }) };
}

export function encodeTransaction({ when, then, otherwise, holding }: Transaction): Input<"warehouse-txn"> {
  const ifHolding = holding && [{ [holding.kind]: holding.name, token: holding.token }];
  return toInput("warehouse-txn", { if: when, then, else: otherwise, ifHolding });
}

function itemsRead(result: Output<"warehouse-txn">): Item[] {
  return result.results.flatMap(({ range, txn }) => (txn ? itemsRead(txn) : (range?.items ?? [])));
}

async function list(transport: Transport, prefix: string, signal?: AbortSignal): Promise<{ items: Item[]; revision: number }> {
  const pages: Item[][] = [];
  const input: Input<"warehouse-range"> = { prefix, brief: true, limit: PAGE_SIZE };
  for (;;) {
    try {
      const page = await transport.call("warehouse-range", input, { signal });
      pages.push(page.brief_items ?? []);
      input.page_token = page.next_page_token;
      if (!input.page_token) return { items: pages.flat(), revision: page.revision };
    } catch (error) {
      // The server's default page may still fit if warehouse.max_list_limit or maxResponseBytes has been lowered.
      if (!input.limit || !hasCode(error, "invalid_argument", "too_large")) throw error;
      input.limit = undefined;
    }
  }
}

/** The key-value store. */
export class KV {
  readonly #supervisor: Supervisor;
  readonly #transport: Transport;

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
    this.#transport = supervisor.transport;
  }

  /** Returns undefined if the key does not exist. */
  async get(key: string, options?: Abortable): Promise<Entry | undefined> {
    try {
      return new Entry(await this.#transport.call("warehouse-get", { key }, onlySignal(options)));
    } catch (error) {
      if (hasCode(error, "not_found")) return undefined;
      throw error;
    }
  }

  /** Returns the key's new revision. */
  async put(key: string, value: Data, options: WriteOptions & { ttl?: Duration } = {}): Promise<number> {
    checkOptions(options, ["ifRevision", "holding", "ttl", "signal"]);
    const input = { key, body: toBuffer(value), ttl: formatDuration("ttl", options.ttl), ...conditions(options) };
    return (await this.#transport.call("warehouse-put", input, { signal: options.signal })).revision;
  }

  /** Writes only if the key is at this revision; 0 means that it does not exist. */
  async compareAndSet(key: string, revision: number, value: Data, options?: Abortable): Promise<boolean> {
    if (!Number.isInteger(revision)) throw new TypeError(`revision is ${revision}; pass 0 for a key that must not exist`);
    try {
      await this.put(key, value, { ...onlySignal(options), ifRevision: revision });
      return true;
    } catch (error) {
      if (hasCode(error, "revision_mismatch")) return false;
      throw error;
    }
  }

  /** Reports whether the key existed. */
  async delete(key: string, options: WriteOptions = {}): Promise<boolean> {
    checkOptions(options, ["ifRevision", "holding", "signal"]);
    return (await this.#transport.call("warehouse-delete", { key, ...conditions(options) }, { signal: options.signal })).deleted;
  }

  /** Returns all keys with a prefix, in byte order and at one revision. */
  async list(prefix: string, options?: Abortable): Promise<Entry[]> {
    return (await list(this.#transport, prefix, onlySignal(options).signal)).items.map((item) => new Entry(item));
  }

  /** Runs `then` if all conditions hold, or else `otherwise`, atomically. See the module `txn`. */
  async txn(transaction: Transaction): Promise<TxnResult> {
    checkOptions(transaction, ["when", "then", "otherwise", "holding", "signal"]);
    const result = await this.#transport.call("warehouse-txn", encodeTransaction(transaction), { signal: transaction.signal });
    const entries = new Map(itemsRead(result).map((item) => [item.key, new Entry(item)]));
    return { succeeded: result.succeeded, revision: result.revision, entries };
  }

  /** Follows the changes to keys with a prefix: from now on, or after an event's `position`. */
  async watch(prefix: string, options: Stoppable & { after?: number } = {}): Promise<Watch> {
    const { signal } = checkOptions(options, ["after", "signal"]);
    const after = options.after ?? (await this.#transport.call("warehouse-watch", { prefix }, { signal })).revision;
    return new Watch(this.#supervisor, prefix, after).start(signal);
  }
}

/** Iterates over changes in order, without gaps or duplicates. Leaving the loop closes the watch. */
export class Watch extends Background implements AsyncIterable<WatchEvent> {
  readonly #prefix: string;
  readonly #events = this.#generate();
  #revision: number;

  constructor(supervisor: Supervisor, prefix: string, revision: number) {
    super(supervisor, `watch of "${prefix}"`);
    this.#prefix = prefix;
    this.#revision = revision;
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchEvent, void> {
    return this.#events;
  }

  // The iterator polls, so that events do not pile up before a slow reader.
  protected async run(): Promise<void> {
    await this.state.until(() => this.stopping.aborted);
  }

  async *#generate(): AsyncGenerator<WatchEvent, void> {
    try {
      for (;;) {
        for (const event of await this.persist(() => this.#poll())) {
          this.stopping.throwIfAborted();
          yield event;
        }
      }
    } catch (error) {
      this.fail(error);
      await this.wait();
    } finally {
      this.stop();
    }
  }

  async #poll(): Promise<WatchEvent[]> {
    const [prefix, signal] = [this.#prefix, this.stopping];
    try {
      const page = await this.transport.call("warehouse-watch", { prefix, revision: this.#revision, wait: LONG_POLL }, { signal });
      this.#revision = Math.max(page.revision, this.#revision);
      return page.events.map((item, i) => {
        // The changes of a transaction share a revision, and only the last one completes it.
        const isLast = page.events[i + 1]?.mod_revision !== item.mod_revision;
        return new WatchEvent(item.type === "delete" ? "delete" : "put", item, isLast ? item.mod_revision : item.mod_revision - 1);
      });
    } catch (error) {
      if (!hasCode(error, "compacted")) throw error;
    }

    const { items, revision } = await list(this.transport, prefix, signal);
    const compacted = this.#revision;
    this.#revision = revision;

    // A watch that continues before the last key must begin with the reset again.
    const all = [{ key: prefix, mod_revision: revision }, ...items];
    return all.map((item, i) => new WatchEvent(i === 0 ? "reset" : "put", item, i === items.length ? revision : compacted));
  }
}
