// A LocalSwitch for tests: all of NekoQ in one process, on free ports.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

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

/** Environment variables. One that is undefined is not set. */
type Variables = Record<string, string | undefined>;

export interface LocalSwitchOptions {
  /** Server settings. */
  settings?: Record<string, string>;
  /** The program. Default: NEKOQ_BIN, or else nekoq on the PATH. */
  binary?: string;
  /** A file or directory that is applied at the first start, as by `nekoq apply`. */
  manifest?: string | URL;
  /**
   * Points `process.env` to the server until `close`, and hides the credentials and contexts of other clusters.
   * `new Client()` and the CLI then reach this server.
   */
  setEnv?: boolean;
}

/** A server with a temporary data directory. It ends with `close`, or when this process exits. */
export class LocalSwitch implements AsyncDisposable {
  readonly #binary: string;
  readonly #settings: Record<string, string>;
  readonly #directory = mkdtempSync(join(tmpdir(), "nekoq-"));
  #manifest: string | undefined;
  #child: ChildProcess | undefined;
  #previousEnv: Variables = {};

  readonly dataDir: string = join(this.#directory, "data");

  private constructor({ settings, binary, manifest }: LocalSwitchOptions) {
    this.#binary = binary ?? (process.env.NEKOQ_BIN || "nekoq");
    this.#settings = { ...LISTENERS, ...settings };
    this.#manifest = manifest instanceof URL ? fileURLToPath(manifest) : manifest;
    process.on("exit", this.#remove);
  }

  static async start(options: LocalSwitchOptions = {}): Promise<LocalSwitch> {
    const server = new LocalSwitch(checkOptions(options, ["settings", "binary", "manifest", "setEnv"]));
    try {
      await server.start();
      if (options.setEnv) server.#setEnv();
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

  /** The address of the client port, which the CLI and all SDKs accept. */
  get endpoint(): string {
    return `${this.#settings["tls.native"] === "required" ? "tls://" : ""}${this.#settings["native.listen"]}`;
  }

  /** Starts the server again after `stop`, with the same URL and data. */
  async start(): Promise<void> {
    if (this.#child) throw new Error("the LocalSwitch is running already");
    const output = join(this.#directory, "output");
    const child = await this.#spawn(output);

    // The server prints its addresses when it is ready.
    for (const deadline = performance.now() + PATIENCE; ; await setTimeout(10)) {
      const text = readFileSync(output, "utf8");
      const [, http, native] = /HTTP API +(\S+)\s.*?Client port +(\S+)\s/s.exec(text) ?? [];
      if (http && native) {
        // A restart keeps the addresses, and the changes that a test has made to the definitions.
        this.#settings["http.listen"] = http;
        this.#settings["native.listen"] = native;
        this.#manifest = undefined;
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

  /** Stops the server, deletes its data, and undoes `setEnv`. */
  async close(): Promise<void> {
    await this.stop();
    replaceEnv(this.#previousEnv);
    this.#previousEnv = {};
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

  #setEnv(): void {
    // An empty variable counts as unset. Unlike a removed one, it is not filled in from a .env file.
    this.#previousEnv = replaceEnv({
      NEKOQ_ENDPOINTS: this.endpoint,
      NEKOQ_URL: this.url,
      NEKOQ_CONTEXT: "",
      NEKOQ_CONTEXT_DIR: join(this.#directory, "contexts"),
      NEKOQ_TOKEN: "",
      NEKOQ_USER: "",
      NEKOQ_CA: "",
      NEKOQ_CERT: "",
      NEKOQ_CERT_KEY: "",
    });
  }

  async #spawn(output: string): Promise<ChildProcess> {
    const flags = Object.entries(this.#settings).map(([name, value]) => `--set=${name}=${value}`);
    if (this.#manifest !== undefined) flags.push(`--apply=${this.#manifest}`);
    // The developer's own settings and credentials must not reach the test server.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("NEKOQ_")));

    const file = openSync(output, "w");
    try {
      const child = spawn(this.#binary, ["serve", "--data-dir", this.dataDir, ...flags], { env, stdio: ["ignore", file, file] });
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

/** Sets or removes variables of this process, and returns their previous values. */
function replaceEnv(variables: Variables): Variables {
  const previous: Variables = {};
  for (const [name, value] of Object.entries(variables)) {
    previous[name] = process.env[name];
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  }
  return previous;
}

function hasExited(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}
