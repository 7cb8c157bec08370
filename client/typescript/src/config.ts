import { randomUUID } from "node:crypto";
import { mkdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { isDeepStrictEqual } from "node:util";

import { Background, type Stoppable, type Supervisor } from "./background.js";
import { parseJSON } from "./encoding.js";
import { describe, ForbiddenError, isTransient, NotFoundError } from "./errors.js";
import type { Effective, WaitingDraft } from "./generated.js";
import { Handler } from "./handler.js";
import { checkOptions } from "./options.js";
import { race } from "./time.js";
import { type Abortable, type Input, LONG_POLL, type RequestOptions, type Transport } from "./transport.js";

const CACHE_FORMAT = 1;
const MAX_CACHE_BYTES = 256 << 20;
const CACHE_TIMEOUT = 5000;

type Query = Input<"config-effective">;
type OnChange = (values: ConfigValues) => unknown;

export interface ConfigOptions extends Abortable {
  area?: string;
  /** The labels that gray releases select by. */
  labels?: Record<string, string>;
  /** Accept a group without items. Otherwise that is a NotFoundError, because its name may be mistyped. */
  allowEmpty?: boolean;
}

export interface ConfigDraftOptions extends Omit<ConfigSetOptions, "force"> {
  comment?: string;
  /** Replace another user's draft, which is otherwise a ConflictError. This is audited. */
  force?: boolean;
}

export interface ConfigDraftsOptions extends Abortable {
  area?: string;
}

export interface ConfigPublishOptions extends Abortable {
  area?: string;
  /** The revision from `drafts`, to publish exactly that draft. */
  revision?: WaitingDraft["revision"];
  /** Publish even if that undoes a later release, which is otherwise a ConflictError, or breaks a reference. This is audited. */
  force?: boolean;
}

export interface ListenOptions extends Omit<ConfigOptions, "signal">, Stoppable {
  /** A file for the last version. The listener begins with it if no node responds within 5 seconds. */
  cacheFile?: string;
}

export interface ConfigSetOptions extends Abortable {
  area?: string;
  contentType?: Input<"config-publish">["content_type"];
  secret?: boolean;
  /** Publish even if that breaks a reference, or an item that refers to this one. This is audited. */
  force?: boolean;
}

/** One version of a group's configuration: the content of each key. */
export class ConfigValues implements Iterable<[string, string]> {
  readonly #contents: Map<string, string>;
  readonly hash: string;
  readonly revision: number;
  /** The secret keys that this client may not read. */
  readonly withheld: ReadonlySet<string>;

  constructor(
    effective: Effective,
    /** Whether it comes from the cache file and no server has confirmed it. */
    readonly cached = false,
  ) {
    this.#contents = new Map(effective.values?.map(({ key, content }) => [key, content]));
    this.hash = effective.hash;
    this.revision = effective.revision;
    this.withheld = new Set(effective.withheld);
  }

  /** Throws a ForbiddenError for a withheld key, so that no default silently replaces a secret. */
  get(key: string): string | undefined {
    if (this.withheld.has(key)) throw new ForbiddenError("forbidden", `"${key}" is secret; it needs read secret/AREA/GROUP/KEY`);
    return this.#contents.get(key);
  }

  /** Parses a content. Integers beyond 2^53 become strings. */
  json(key: string): unknown {
    const content = this.get(key);
    return content === undefined ? undefined : parseJSON(content);
  }

  [Symbol.iterator](): Iterator<[string, string]> {
    return this.#contents.entries();
  }
}

/** The configuration centre. */
export class Config {
  readonly #supervisor: Supervisor;
  readonly #transport: Transport;

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
    this.#transport = supervisor.transport;
  }

  /** Publishes a content. */
  async set(group: string, key: string, content: string, options: ConfigSetOptions = {}): Promise<void> {
    checkOptions(options, ["area", "contentType", "secret", "force", "signal"]);
    const { area = "default", contentType, secret, force, signal } = options;
    const release = { content, content_type: contentType, secret, ...(force && { force }) };
    this.#logProblems(await this.#transport.call("config-publish", { area, group, key, ...release }, { signal }));
  }

  /** Saves a draft, which clients do not receive until it is published. */
  async draft(group: string, key: string, content: string, options: ConfigDraftOptions = {}): Promise<void> {
    checkOptions(options, ["area", "contentType", "secret", "comment", "force", "signal"]);
    const { area = "default", contentType, secret, comment, force, signal } = options;
    const draft = { content, content_type: contentType, secret, comment, ...(force && { force }) };
    this.#logProblems(await this.#transport.call("config-draft", { area, group, key, ...draft }, { signal }));
  }

  /** Logs the warnings of a change, such as what its `force` has overridden. */
  #logProblems({ problems = [] }: { problems?: string[] }): void {
    for (const problem of problems) this.#transport.settings.warn(`config: ${problem}`);
  }

  /** Returns the drafts that wait, with their authors and differences. */
  async drafts(group?: string, options: ConfigDraftsOptions = {}): Promise<WaitingDraft[]> {
    const { area, signal } = checkOptions(options, ["area", "signal"]);
    const drafts: WaitingDraft[] = [];
    const query: Input<"config-drafts"> = { area, group };
    do {
      const page = await this.#transport.call("config-drafts", query, { signal });
      drafts.push(...page.drafts);
      query.page_token = page.next_page_token;
    } while (query.page_token);
    return drafts;
  }

  /** Publishes an item's draft. */
  async publish(group: string, key: string, options: ConfigPublishOptions = {}): Promise<void> {
    const { area = "default", revision, force, signal } = checkOptions(options, ["area", "revision", "force", "signal"]);
    const release = { if_revision: revision, ...(force && { force }) };
    this.#logProblems(await this.#transport.call("config-publish", { area, group, key, ...release }, { signal }));
  }

  async get(group: string, options: ConfigOptions = {}): Promise<ConfigValues> {
    checkOptions(options, ["area", "labels", "allowEmpty", "signal"]);
    return new ConfigValues(await this.#read(this.#query(group, options), options.allowEmpty, { signal: options.signal }));
  }

  /** Keeps a group's configuration up to date, and calls `onChange` with each later version. */
  async listen(group: string, onChange?: OnChange, options: ListenOptions = {}): Promise<ConfigListener> {
    const { cacheFile, allowEmpty, signal } = checkOptions(options, ["area", "labels", "allowEmpty", "cacheFile", "signal"]);
    const handler = onChange === undefined || onChange === null ? undefined : new Handler("onChange", onChange);
    const { settings } = this.#transport;
    const query = this.#query(group, options);
    const cache = cacheFile ? new Cache(cacheFile, query, settings.warn) : undefined;

    let current = await cache?.load();
    try {
      const effective = await this.#read(query, allowEmpty, { signal, timeout: current && Math.min(CACHE_TIMEOUT, settings.timeout) });
      await cache?.save(effective);
      current = new ConfigValues(effective);
    } catch (error) {
      if (!current || !isTransient(error)) throw error;
      settings.warn(`using the configuration in ${cacheFile} after ${error.message}`);
    }
    return new ConfigListener(this.#supervisor, query, current, handler, cache).start(signal);
  }

  #query(group: string, { area, labels = {} }: ConfigOptions): Query {
    const pairs = Object.entries(labels).map(([name, value]) => `${name}=${value}`);
    return { group, area, labels: pairs.sort().join(",") || undefined, client: this.#transport.settings.name };
  }

  async #read(query: Query, allowEmpty: boolean | undefined, options: RequestOptions): Promise<Effective> {
    const effective = await this.#transport.call("config-effective", query, options);
    if (allowEmpty || effective.values?.length || effective.withheld?.length) return effective;

    const problem = `the group "${query.group}" has no configuration in the area "${effective.area}"`;
    throw new NotFoundError("not_found", `${problem}; check the name, or pass allowEmpty`);
  }
}

/** Holds the newest version of a group, and keeps it while no node responds. */
export class ConfigListener extends Background {
  readonly #query: Query;
  readonly #onChange: Handler<ConfigValues> | undefined;
  readonly #cache: Cache | undefined;
  #current: ConfigValues;

  /** @internal */
  constructor(supervisor: Supervisor, query: Query, current: ConfigValues, onChange?: Handler<ConfigValues>, cache?: Cache) {
    super(supervisor, `listener of "${query.group}"`);
    this.#query = query;
    this.#current = current;
    this.#onChange = onChange;
    this.#cache = cache;
  }

  get current(): ConfigValues {
    return this.#current;
  }

  protected async run(): Promise<void> {
    for (;;) {
      const effective = await this.persist(() => this.#poll(), { always: true });
      if (!effective.changed) continue;
      await this.#cache?.save(effective);

      const previous = this.#current;
      this.#current = new ConfigValues(effective);
      // A callback that never returns must not block the shutdown.
      if (previous.hash !== effective.hash) await race(this.#notify(), Infinity, [this.stopping]);
    }
  }

  async #notify(): Promise<void> {
    try {
      await this.#onChange?.call(this.#current);
    } catch (error) {
      this.warn(`onChange failed: ${describe(error)}`);
    }
  }

  #poll(): Promise<Effective> {
    // The revision keeps a node that lags from returning an older version.
    const { cached, hash, revision } = this.#current;
    const query = cached ? this.#query : { ...this.#query, hash, revision: String(revision), wait: LONG_POLL };
    return this.transport.call("config-effective", query, { signal: this.stopping });
  }
}

/** A file with the last version. Only its owner can read it, because it may hold secrets. */
class Cache {
  readonly #subject: object;

  constructor(
    private readonly path: string,
    { group, area, labels }: Query,
    private readonly warn: (message: string) => void,
  ) {
    this.#subject = { group, area: area ?? null, labels: labels ?? null };
  }

  async load(): Promise<ConfigValues | undefined> {
    try {
      const file = await stat(this.path);
      if (!file.isFile() || file.size > MAX_CACHE_BYTES) throw new Error(`it is not a regular file of at most ${MAX_CACHE_BYTES} bytes`);

      const { format, subject, effective } = parseCache(await readFile(this.path));
      if (format !== CACHE_FORMAT || !isDeepStrictEqual(subject, this.#subject) || typeof effective?.hash !== "string") {
        throw new Error("it is for another format, group, area or set of labels");
      }
      return new ConfigValues(effective, true);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") this.warn(`ignoring the cache file ${this.path}: ${describe(error)}`);
      return undefined;
    }
  }

  async save(effective: Effective): Promise<void> {
    const content = JSON.stringify({ format: CACHE_FORMAT, subject: this.#subject, effective });
    const temporary = `${this.path}.${randomUUID()}`;
    try {
      await mkdir(dirname(this.path), { recursive: true });
      await writeFile(temporary, content, { mode: 0o600, flag: "wx", flush: true });
      await rename(temporary, this.path);
    } catch (error) {
      this.warn(`cannot write the cache file ${this.path}: ${describe(error)}`);
      await rm(temporary).catch(() => undefined);
    }
  }
}

function parseCache(content: Buffer): { format?: number; subject?: unknown; effective?: Effective } {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(content)) as object;
  } catch {
    // The parser's message would quote the content.
    throw new Error("it is not JSON in UTF-8");
  }
}
