// The package etcd3, a gRPC client of etcd, with default options. Usage: etcd_side.ts client

import { Etcd3 } from "etcd3";
import manifest from "./package.json" with { type: "json" };
import { nextKey, once, PREFIX, repeated, serve, setting, VALUE } from "./load.ts";

const client = new Etcd3({ hosts: setting("BENCH_ETCD") });

async function lastRevision(): Promise<number> {
  const entries: { mod_revision: string }[] = (await client.getAll().prefix(PREFIX).exec()).kvs;
  return Math.max(...entries.map((entry) => Number(entry.mod_revision)));
}

await serve({
  put: repeated(() => client.put(nextKey()).value(VALUE).exec()),
  revision: once(lastRevision),
  version: async () => ({ version: `etcd3 ${manifest.dependencies.etcd3} for Node.js` }),
});
client.close();
