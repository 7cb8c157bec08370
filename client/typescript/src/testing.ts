// A LocalSwitch for tests: all of NekoQ in one process, on free ports.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import { checkOptions } from "./options.js";

const PATIENCE = 60_000;
const LISTENERS = {
  "http.listen": "127.0.0.1:0",
  "native.listen": "127.0.0.1:0",
  "warehouse.etcd.listen": "",
  "naming.dns.listen": "",
  "mq.amqp.listen": "",
  "mq.nats.listen": "127.0.0.1:0",
};

export interface LocalSwitchOptions {
  /** Server settings. */
  settings?: Record<string, string>;
  /** The program. Default: NEKOQ_BIN, or else nekoq on the PATH. */
  binary?: string;
}

/** A server with a temporary data directory. It ends with `close`, or when this process exits. */
export class LocalSwitch implements AsyncDisposable {
  readonly #binary: string;
  readonly #settings: Record<string, string>;
  readonly #directory = mkdtempSync(join(tmpdir(), "nekoq-"));
  #child: ChildProcess | undefined;

  readonly dataDir: string = join(this.#directory, "data");

  private constructor({ settings, binary }: LocalSwitchOptions) {
    this.#binary = binary ?? (process.env.NEKOQ_BIN || "nekoq");
    this.#settings = { ...LISTENERS, ...settings };
    process.on("exit", this.#remove);
  }

  static async start(options: LocalSwitchOptions = {}): Promise<LocalSwitch> {
    const server = new LocalSwitch(checkOptions(options, ["settings", "binary"]));
    try {
      await server.start();
      return server;
    } catch (error) {
      await server.close();
      throw error;
    }
  }

  /** The URL of the HTTP listener. */
  get url(): string {
    return `${this.#settings["tls.http"] === "required" ? "https" : "http"}://${this.#settings["http.listen"]}`;
  }

  /** Starts the server again after `stop`, with the same URL and data. */
  async start(): Promise<void> {
    if (this.#child) throw new Error("the LocalSwitch is running already");
    const output = join(this.#directory, "output");
    const child = await this.#spawn(output);

    // The server prints its addresses when it is ready.
    for (const deadline = performance.now() + PATIENCE; ; await setTimeout(10)) {
      const text = readFileSync(output, "utf8");
      const address = /HTTP API +(\S+)\s/.exec(text)?.[1];
      if (address) {
        this.#settings["http.listen"] = address;
        return;
      }
      if (hasExited(child) || performance.now() > deadline) {
        await this.stop();
        throw new Error(`nekoq did not start:\n${readFileSync(output, "utf8").slice(-4000)}`);
      }
    }
  }

  /** Kills the server, as a crash would. */
  async stop(): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (!child || hasExited(child)) return;

    child.ref();
    child.kill("SIGKILL");
    await once(child, "exit");
  }

  /** Stops the server and deletes its data. */
  async close(): Promise<void> {
    await this.stop();
    process.off("exit", this.#remove);
    this.#remove();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  readonly #remove = () => {
    this.#child?.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  };

  async #spawn(output: string): Promise<ChildProcess> {
    const settings = Object.entries(this.#settings).map(([name, value]) => `--set=${name}=${value}`);
    // The developer's own settings and credentials must not reach the test server.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("NEKOQ_")));

    const file = openSync(output, "w");
    try {
      const child = spawn(this.#binary, ["serve", "--data-dir", this.dataDir, ...settings], { env, stdio: ["ignore", file, file] });
      await once(child, "spawn");
      child.unref();
      return (this.#child = child);
    } catch (cause) {
      throw new Error(`cannot run "${this.#binary}"; set NEKOQ_BIN to the nekoq program`, { cause });
    } finally {
      closeSync(file);
    }
  }
}

function hasExited(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}
