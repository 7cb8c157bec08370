import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { ConflictError, ForbiddenError, TLSError, UnauthenticatedError } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

import { eventually, it, makeQueue } from "./support.mjs";

const password = "correct-horse-battery";
const OPENSSL =
  "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=root " +
  "-addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem";

it("works with a secure server", async ({ t, name, connect, startProxy, makeDirectory, defer }) => {
  // One self-signed certificate is the server's, the CA's, and the user root's.
  const cwd = await makeDirectory();
  execFileSync("openssl", OPENSSL.split(" "), { cwd, stdio: "pipe" });
  const [cert, certKey] = [join(cwd, "cert.pem"), join(cwd, "key.pem")];
  const tls = { "tls.http": "optional", "tls.cert_file": cert, "tls.key_file": certKey };
  const server = await LocalSwitch.start({ settings: { ...tls, "tls.client_name": "cn", "tls.client_ca_file": cert } });
  defer(() => server.close());

  const https = server.url.replace("http:", "https:");
  await connect(server.url).call("auth-enable", { password });
  const root = connect(server.url, { user: "root", password });
  const account = async (service, ...rules) => {
    await root.call("auth-role-set", { role: service, rules });
    await root.call("auth-account-set", { service, roles: [service] });
    const { key, secret } = await root.call("auth-key-create", { service });
    return { key, secret };
  };

  await t.test("verifies certificates", async () => {
    assert.equal((await connect(https, { ca: readFileSync(cert), cert, certKey }).call("auth-self", {})).user, "root");
    await assert.rejects(connect(https).kv.get(name), TLSError);
    await assert.rejects(connect(https.replace("127.0.0.1", "localhost"), { ca: cert }).kv.get(name), TLSError);
  });

  await t.test("publishes another user's draft as it was reviewed", async () => {
    const author = connect(server.url, await account("author", "allow read,write config"));
    await root.call("config-group-put", { name, review: true });

    await author.config.draft(name, "color", "red");
    await assert.rejects(author.config.publish(name, "color"), /another user must publish it/);
    const [seen] = await root.config.drafts(name);
    assert.match(seen.diff, /\+red/);

    await author.config.draft(name, "color", "green");
    await assert.rejects(root.config.publish(name, "color", { revision: seen.revision }), /is at revision/);
    await assert.rejects(root.config.publish(name, "color"), /not seen/);
    const [latest] = await root.config.drafts(name);
    await root.config.publish(name, "color", { revision: latest.revision });
    assert.deepEqual([...(await root.config.get(name))], [["color", "green"]]);
    await root.call("config-group-delete", { name });
    await root.call("config-delete", { area: "default", group: name, key: "color" });
  });

  await t.test("replaces another user's draft only with force", async () => {
    const warnings = [];
    const other = connect(server.url, { ...(await account("other", "allow read,write config")), logger: { warn: (text) => warnings.push(text) } });
    await root.config.draft(name, "size", "small");
    await assert.rejects(other.config.draft(name, "size", "large"), ConflictError);
    await other.config.draft(name, "size", "large", { force: true });
    assert.deepEqual(warnings, [`nekoq: config: this replaces the draft of default/${name}/size by root`]);
    await root.call("config-delete", { area: "default", group: name, key: "size", force: true });
  });

  await t.test("publishes a stale draft only with force", async () => {
    await root.config.draft(name, "shape", "round");
    await root.config.set(name, "shape", "hotfix");
    await assert.rejects(root.config.publish(name, "shape"), ConflictError);

    await root.config.publish(name, "shape", { force: true });
    assert.deepEqual([...(await root.config.get(name))], [["shape", "round"]]);
    await root.call("config-delete", { area: "default", group: name, key: "shape" });
  });

  await t.test("reads the environment, and logs in again after a 401", async () => {
    const variables = { NEKOQ_URL: https, NEKOQ_CA: cert, NEKOQ_USER: `root:${password}` };
    Object.assign(process.env, variables);
    const client = connect();
    for (const variable of Object.keys(variables)) delete process.env[variable];

    await client.call("auth-logout", {});
    assert.equal((await client.call("auth-self", {})).user, "root");
  });

  await t.test("logs in once, and renews the token at half its life", async (t) => {
    const proxy = await startProxy(server.url);
    const credentials = await account("renewer", "allow read key/*");
    const { expires_in: life } = await root.call("auth-access-token", credentials);
    const client = connect(proxy.url, credentials);
    await Promise.all([client.kv.get(name), client.kv.get(name)]);
    assert.equal(proxy.requests("/auth/token").length, 1);

    const later = Date.now() + 600 * life;
    t.mock.method(Date, "now", () => later);
    await client.kv.get(name);
    await eventually(() => proxy.requests("/auth/token").length === 2);

    await assert.rejects(connect(server.url, { ...credentials, secret: "wrong" }).kv.get(name), UnauthenticatedError);
    await assert.rejects(connect(server.url, { token: "wrong" }).kv.get(name), UnauthenticatedError);
  });

  await t.test("takes a key as user and password", async () => {
    const { key, secret } = await account("till", "allow read key/*");
    assert.equal((await connect(server.url, { user: key, password: secret }).call("auth-self", {})).user, "service/till");
  });

  await t.test("needs only the documented permissions", async () => {
    await root.ids.create(name, "sequence");
    await makeQueue(root, name);
    const reader = connect(server.url, await account("reader", "allow read id/*", "allow read queue/*"));
    await assert.rejects(reader.ids.next(name), ForbiddenError);
    await assert.rejects(reader.mq.consume(name, () => {}), ForbiddenError);

    const client = connect(server.url, await account("writer", "allow write id/*", "allow read,write queue/*", "allow write lock/*", "allow write lease"));
    assert.equal(await client.ids.invoiceNumber(name), "1");
    await client.mq.consume(name, () => {});
    await client.lock(name).acquire();
    await client.close();
    assert.equal(await root.lock(name).holder(), undefined);
  });

  await t.test("does not take a withheld secret for a missing key", async () => {
    await root.config.set(name, "password", "hunter2", { secret: true });
    const values = await connect(server.url, await account("app", "allow read config/*")).config.get(name);
    assert.throws(() => values.get("password"), ForbiddenError);
  });
});

it("works with credentials before authentication is enabled", async ({ connect, defer }) => {
  const server = await LocalSwitch.start();
  defer(() => server.close());
  const admin = connect(server.url);
  await admin.call("auth-role-set", { role: "shop", rules: ["allow * *"] });
  await admin.call("auth-account-set", { service: "shop", roles: ["shop"] });
  const { key, secret } = await admin.call("auth-key-create", { service: "shop" });
  await admin.call("auth-user-set", { user: "a4:cf", password, roles: ["shop"] });
  await admin.call("auth-user-set", { user: "a4", password: `cf:${password}` });

  const clients = [{ key, secret }, { user: "root", password }, { user: "a4:cf", password }].map((login) => connect(server.url, login));
  for (const client of clients) await client.kv.put("before", "1");
  await admin.call("auth-enable", { password });
  for (const client of clients) await client.kv.put("after", "1");
});
