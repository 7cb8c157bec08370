// The nodes behind an endpoint. A name can stand for several, and its records can change.

import dns, { type LookupAddress } from "node:dns";
import { isIP } from "node:net";
import { urlToHttpOptions } from "node:url";

import { UnavailableError } from "./errors.js";
import { Node } from "./http.js";
import type { Settings } from "./settings.js";
import { race } from "./time.js";

/** For how long new connections use the last lookup. */
const FRESH_MS = 1000;
/** For how long they wait for another, if they could use an older one. */
const LOOKUP_WAIT_MS = 100;

/** The nodes of one endpoint. Requests go to the first, and one that fails moves to the end. */
export class NodeGroup {
  readonly isName: boolean;
  #nodes: readonly Node[];
  /** Nodes that have left the name, and still have exchanges in progress. */
  readonly #draining = new Set<Node>();

  readonly #url: URL;
  readonly #hostname: string;
  readonly #settings: Settings;
  #lookup: Promise<void> | undefined;
  #lookupBegan = -Infinity;
  #lookupError: Error | undefined;

  constructor(url: URL, settings: Settings) {
    this.#url = url;
    this.#hostname = urlToHttpOptions(url).hostname ?? "";
    this.#settings = settings;
    this.isName = !isIP(this.#hostname);
    this.#nodes = this.isName ? [] : [new Node(url, settings)];
  }

  get nodes(): readonly Node[] {
    return this.#nodes;
  }

  /** Whether the next request opens a connection to a name, and must therefore call `resolve` first. */
  get needsResolving(): boolean {
    return this.isName && !this.#nodes[0]?.hasIdleConnection;
  }

  hasOtherThan(node: Node): boolean {
    return this.#nodes.some((other) => other !== node);
  }

  /** Makes sure that there is a node, and brings the addresses up to date. A slow or failing resolver holds up only a group that has no address yet. */
  async resolve(timeout: number, signals: (AbortSignal | undefined)[], unref?: boolean): Promise<void> {
    const hasAddress = this.#nodes.length > 0;
    if (!hasAddress || performance.now() >= this.#lookupBegan + FRESH_MS) this.refresh();

    const wait = hasAddress ? Math.min(timeout / 2, this.#lookupBegan + LOOKUP_WAIT_MS - performance.now()) : timeout;
    if (this.#lookup && wait > 0) await race(this.#lookup, wait, signals, unref);

    if (this.#nodes.length === 0) {
      const cause = this.#lookup ? undefined : this.#lookupError;
      const detail = `${this.#url.host}: ${cause?.message ?? "the lookup of the name timed out"}`;
      throw new UnavailableError("unavailable", detail, { retryable: true, cause });
    }
  }

  /** Starts a lookup, unless one is running. */
  refresh(): void {
    if (this.#lookup || !this.isName) return;
    this.#lookupBegan = performance.now();
    this.#lookup = addressesOf(this.#hostname)
      .then((addresses) => this.#update(addresses))
      .catch((error: Error) => void (this.#lookupError = error))
      .finally(() => (this.#lookup = undefined));
  }

  /** Prefers the other nodes, and finds out whether the name has new ones. */
  leave(failed: Node): void {
    this.#nodes = this.#nodes.toSorted((a, b) => Number(a === failed) - Number(b === failed));
    this.refresh();
  }

  prefer(ready: Node): void {
    this.#nodes = this.#nodes.toSorted((a, b) => Number(b === ready) - Number(a === ready));
  }

  close(): void {
    for (const node of [...this.#nodes, ...this.#draining]) node.close();
  }

  #update(addresses: string[]): void {
    const before = this.#nodes;
    const added = addresses.filter((ip) => !before.some((node) => node.ip === ip)).map((ip) => new Node(this.#url, this.#settings, ip));
    const kept = before.filter((node) => addresses.some((ip) => node.ip === ip));
    // The node in use stays first, and new ones come before those that may have failed.
    this.#nodes = kept.toSpliced(kept[0] === before[0] ? 1 : 0, 0, ...added);

    for (const node of before) {
      if (!kept.includes(node)) this.#draining.add(node);
    }
    for (const node of this.#draining) {
      if (node.drain()) this.#draining.delete(node);
    }
  }
}

/** Looks a name up as `net.connect` does. IPv4 and IPv6 alternate, so that a network that drops one of them cannot use up a timeout. */
async function addressesOf(hostname: string): Promise<string[]> {
  const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
  const records = await new Promise<LookupAddress[]>((resolve, reject) => {
    dns.lookup(hostname, { all: true, hints }, (error, found) => (error ? reject(error) : resolve(found)));
  });
  if (records.length === 0) throw new Error("the name has no address");

  const [preferred = [], others = []] = Map.groupBy(records, ({ family }) => family).values();
  const alternating = preferred.flatMap((record, index) => [record, ...others.slice(index, index + 1)]);
  return [...new Set([...alternating, ...others].map(({ address }) => address))];
}
