import { randomBytes } from "node:crypto";

import { Background, type Stoppable, type Supervisor } from "./background.js";
import { hasCode, NotFoundError } from "./errors.js";
import type * as api from "./generated.js";
import { type AnyCase, checkOptions, toInput } from "./options.js";
import { parseDuration, race, sleep } from "./time.js";
import { type Abortable, type Input, LONG_POLL } from "./transport.js";

const UNUSED_TIME = 600_000;
const DEREGISTER_TIMEOUT = 5000;

export interface Instance {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  /** HOST:PORT, for use in a URL. */
  readonly address: string;
  readonly ports: Readonly<Record<string, number>>;
  readonly tags: readonly string[];
  readonly metadata: Readonly<Record<string, string>>;
  readonly version: string;
  readonly zone: string;
  readonly weight: number;
}

export interface RegisterOptions
  extends Pick<api.Registration, "id" | "area" | "tags" | "metadata" | "version" | "zone" | "weight">, Stoppable {
  checks?: AnyCase<api.Registration["checks"]>;
  /** Default: the address that the request comes from. */
  host?: string;
}

export interface LookupOptions extends Abortable {
  area?: string;
  /** Do not fall back to the nearest ancestor of an area that has no instances. */
  exact?: boolean;
  tags?: string[];
  /** Only this zone's instances, while it has any. */
  zone?: string;
  /** A filter expression. */
  where?: string;
}

function toInstance(item: api.Instance): Instance {
  const { id = "", port = 0, tags = [], metadata = {}, version = "", zone = "", weight = 1 } = item;
  const host = item.addresses?.[0] ?? "";
  const address = host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
  const ports = Object.fromEntries(item.ports?.map((named) => [named.name, named.port]) ?? []);
  return { id, host, port, address, ports, tags, metadata, version, zone, weight };
}

/** Service registration and lookup. */
export class Discovery {
  readonly #supervisor: Supervisor;
  readonly #lookups = new Map<string, Lookup>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /** Registers an instance until it is closed. */
  async register(service: string, port: number, { host, signal, ...rest }: RegisterOptions = {}): Promise<Registration> {
    const { instances } = toInput("naming-register", { instances: [{ ...rest, service, port, ...(host && { addresses: [host] }) }] });
    const registration = new Registration(this.#supervisor, instances[0] as api.Registration);
    await registration.register(signal);
    return registration.start(signal);
  }

  /**
   * Returns the healthy instances. The first call asks a node. Later ones read a list that is kept up to date
   * in the background, and that remains available while no node responds.
   */
  async lookup(service: string, options: LookupOptions = {}): Promise<Instance[]> {
    const { area, exact, tags, zone, where, signal } = checkOptions(options, ["area", "exact", "tags", "zone", "where", "signal"]);
    const query = { service, area, exact, tag: tags, zone, zone_only: zone ? true : undefined, where, healthy: true };
    const key = JSON.stringify(query);

    let lookup = this.#lookups.get(key);
    if (!lookup) {
      lookup = new Lookup(this.#supervisor, query, () => this.#lookups.delete(key)).start();
      this.#lookups.set(key, lookup);
    }
    return lookup.read(signal);
  }

  /** Chooses among the instances of `lookup` at random, in proportion to their weights. */
  async pick(service: string, options?: LookupOptions): Promise<Instance> {
    const instances = await this.lookup(service, options);
    let point = Math.random() * instances.reduce((sum, { weight }) => sum + weight, 0);
    const chosen = instances.find(({ weight }) => (point -= weight) < 0) ?? instances.at(-1);
    if (chosen) return chosen;
    throw new NotFoundError("not_found", `the service "${service}" has no healthy instance; check its name and the filters`);
  }
}

/** Follows a service until it has not been asked for in a while. It does not keep the process alive. */
class Lookup extends Background {
  #query: Input<"naming-query">;
  #instances: Instance[] | undefined;
  #first: Promise<void> | undefined;
  #used = performance.now();

  constructor(
    supervisor: Supervisor,
    query: Input<"naming-query">,
    private readonly forget: () => void,
  ) {
    super(supervisor, `lookup of "${query.service}"`);
    this.#query = { ...query, subscriber: this.transport.settings.name };
  }

  async read(signal: AbortSignal | undefined): Promise<Instance[]> {
    this.#used = performance.now();
    if (!this.#instances) await race(this.#first, Infinity, [signal]);
    return [...(this.#instances ?? [])];
  }

  protected async run(): Promise<void> {
    try {
      // The callers of read get the error of the first request.
      await (this.#first = this.#poll()).catch(() => this.stop());
      while (performance.now() - this.#used < UNUSED_TIME) await this.persist(() => this.#poll(), { unref: true });
    } finally {
      this.forget();
    }
  }

  async #poll(): Promise<void> {
    const found = await this.transport.call("naming-query", this.#query, { signal: this.stopping, unref: true });
    this.#instances = found.instances.map(toInstance);
    // The index is sent back as the string that it came as, which keeps its digits.
    this.#query = Object.assign(this.#query, { index: found.index, wait: LONG_POLL });
  }
}

/** An instance that stays registered, also across restarts of the servers. */
export class Registration extends Background {
  /** @internal */
  override readonly serves = true;
  readonly #instance: api.Registration;
  readonly #client = `typescript-${randomBytes(12).toString("hex")}`;
  #token = "";
  #interval = 0;

  constructor(supervisor: Supervisor, instance: api.Registration) {
    super(supervisor, `registration of "${instance.service}"`);
    this.#instance = instance;
  }

  get id(): string {
    return this.#instance.id ?? "";
  }

  /** @internal */
  async register(signal?: AbortSignal): Promise<void> {
    const { instances, interval } = await this.#sendRegistration(signal);
    this.#instance.id = instances[0]?.id;
    this.#token = instances[0]?.token ?? "";
    this.#interval = parseDuration(interval);
  }

  protected async run(): Promise<void> {
    for (;;) {
      await sleep(this.#interval * (0.8 + 0.2 * Math.random()), [this.stopping]);
      await this.persist(() => this.#heartbeat(), { always: true });
    }
  }

  protected override async cleanUp(): Promise<void> {
    const timeout = Math.min(DEREGISTER_TIMEOUT, this.transport.settings.timeout);
    await this.transport.call("naming-client-deregister", { client: this.#client }, { timeout });
  }

  /** With the token of the earlier registration, the instance stays with any successor. */
  #sendRegistration(signal?: AbortSignal): Promise<api.Registered> {
    const tokens = this.#token ? [this.#token] : undefined;
    return this.transport.call("naming-register", { client: this.#client, instances: [this.#instance], tokens }, { signal });
  }

  async #heartbeat(): Promise<void> {
    const options = { timeout: Math.max(this.#interval, 1000), signal: this.stopping };
    try {
      const { interval } = await this.transport.call("naming-heartbeat", { client: this.#client, tokens: [this.#token] }, options);
      this.#interval = parseDuration(interval);
    } catch (error) {
      if (!hasCode(error, "register_again")) throw error;
      await this.register(this.stopping);
    }
  }
}
