// Trace context, with the real OpenTelemetry library and without a global propagator.

import assert from "node:assert/strict";

import { context, createTraceState, INVALID_SPAN_CONTEXT, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { TracerProvider } from "@opentelemetry/sdk-trace";

// The package.json of this directory hides the SDK's own name.
import { step } from "../../dist/index.js";
import { eventually, it, makeQueue } from "../support.mjs";

const tracer = new TracerProvider().getTracer("test");
const AMBIENT = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", tracestate: "a=1,b=2" };
const EXPLICIT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";

function itTraces(title, body) {
  it(title, (tools) => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    tools.defer(() => context.disable());
    return body(tools);
  });
}

/** Calls a function in the span AMBIENT, with baggage that must stay in this process. */
function inAmbientSpan(work) {
  const [, traceId, spanId] = AMBIENT.traceparent.split("-");
  const traced = trace.setSpanContext(context.active(), { traceId, spanId, traceFlags: 1, traceState: createTraceState(AMBIENT.tracestate) });
  return context.with(propagation.setBaggage(traced, propagation.createBaggage({ user: { value: "secret" } })), work);
}

function activeTrace() {
  const span = trace.getActiveSpan()?.spanContext();
  return span && { traceparent: `00-${span.traceId}-${span.spanId}-0${span.traceFlags}`, tracestate: span.traceState?.serialize() };
}

const storedHeaders = async (client, queue) => (await client.mq.peek(queue)).map(({ headers }) => headers);

itTraces("carries the active span into every message, and no baggage", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await inAmbientSpan(async () => {
    await proxied.mq.publish(name, "");
    await proxied.mq.publishMany(name, ["", { body: "", headers: { TraceState: "without=parent" } }]);
    await proxied.mq.enqueue(name, "");
    await proxied.transact([step.publish(name, ""), step.enqueue(name, "")]);
  });

  assert.deepEqual(await storedHeaders(client, name), Array(6).fill(AMBIENT));
  assert.doesNotMatch(JSON.stringify(proxy.seen), /secret/);
});

itTraces("gives each caller of a merged request its own trace", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  const enqueue = (body, options) => proxied.mq.enqueue(name, body, options);
  const headers = [undefined, undefined, { TraceState: "without=parent" }, { "CE-Traceparent": EXPLICIT }];
  const calls = inAmbientSpan(() => [...headers.map((given, n) => enqueue(`${n}`, { headers: given })), enqueue("4", { traceparent: EXPLICIT })]);
  await Promise.all([...calls, enqueue("5")]);

  const messages = (await client.mq.peek(name)).toSorted((a, b) => a.text - b.text);
  const expected = [AMBIENT, AMBIENT, AMBIENT, { "CE-Traceparent": EXPLICIT }, { traceparent: EXPLICIT }, {}];
  assert.deepEqual(messages.map((message) => message.headers), expected);
  assert.deepEqual(proxy.requests("/messages").map((request) => request.headers.traceparent).sort(), [AMBIENT.traceparent, AMBIENT.traceparent, undefined]);
});

itTraces("lets an explicit traceparent win, without the active tracestate", async ({ client, name }) => {
  await makeQueue(client, name);
  await inAmbientSpan(async () => {
    await client.mq.publish(name, "", { traceparent: EXPLICIT });
    await client.transact([step.enqueue(name, "", { traceparent: EXPLICIT })]);
    await client.mq.enqueue(name, "", { headers: { Traceparent: EXPLICIT }, traceparent: AMBIENT.traceparent });
    await client.mq.enqueue(name, "", { headers: { "ce-traceparent": EXPLICIT } });
  });
  await context.with(trace.setSpanContext(context.active(), INVALID_SPAN_CONTEXT), () => client.mq.enqueue(name, ""));

  const expected = [{ traceparent: EXPLICIT }, { traceparent: EXPLICIT }, { Traceparent: EXPLICIT }, { "ce-traceparent": EXPLICIT }, {}];
  assert.deepEqual(await storedHeaders(client, name), expected);
});

itTraces("repeats a transaction with its idempotency key in another span", async ({ client, name }) => {
  await makeQueue(client, name);
  const send = () => client.transact([step.enqueue(name, "once")], { idempotencyKey: name });

  assert.deepEqual(await tracer.startActiveSpan("first", send), await tracer.startActiveSpan("second", send));
  assert.equal((await client.mq.peek(name)).length, 1);
});

itTraces("runs a handler in its message's trace, and never in that of consume", async ({ client, name }) => {
  const cases = [
    [AMBIENT, AMBIENT],
    [{}, undefined],
    [{ TraceParent: EXPLICIT, tracestate: "invalid, a=1" }, { traceparent: EXPLICIT, tracestate: "a=1" }],
    [{ "ce-traceparent": EXPLICIT, "ce-tracestate": "a=%221%22" }, { traceparent: EXPLICIT, tracestate: 'a="1"' }],
    [{ traceparent: `01${EXPLICIT.slice(2)}-more` }, { traceparent: EXPLICIT, tracestate: undefined }],
    [{ traceparent: `${EXPLICIT}-more` }, undefined],
    [{ traceparent: `00-${"0".repeat(32)}-b7ad6b7169203331-01` }, undefined],
  ];
  await makeQueue(client, name);
  await client.mq.publishMany(name, cases.map(([headers]) => ({ body: "", headers })));

  const seen = [];
  const handle = async () => {
    await client.kv.get(name);
    seen.push(activeTrace());
  };
  await tracer.startActiveSpan("start-up", () => client.mq.consume(name, handle));
  await eventually(() => seen.length === cases.length);
  assert.deepEqual(seen, cases.map(([, expected]) => expected));
});

itTraces("gives a handler a span that works like the library's own", async ({ client, name }) => {
  await makeQueue(client, name);
  await inAmbientSpan(() => client.mq.enqueue(name, ""));
  let spans;
  await client.mq.consume(name, () => (spans = [trace.getActiveSpan(), tracer.startSpan("child")]));
  const [remote, child] = await eventually(() => spans);

  const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(trace.wrapSpanContext(INVALID_SPAN_CONTEXT)));
  assert.deepEqual(methods.filter((method) => typeof remote[method] !== "function"), []);
  assert.deepEqual(child.parentSpanContext, { ...remote.spanContext(), isRemote: true });

  const { traceState } = child.spanContext();
  assert.deepEqual([traceState.get("b"), traceState.set("b", "3").serialize(), traceState.unset("a").serialize()], ["2", "b=3,a=1", "b=2"]);
});

itTraces("carries the active span into a run and its handler", async ({ client, name }) => {
  await client.jobs.set(name, { target: { worker: { queue: name } }, concurrency: "allow" });
  await inAmbientSpan(async () => {
    await client.jobs.run(name, { params: { how: "run" } });
    await client.transact([step.runJob(name, { params: { how: "step" } })]);
    await client.jobs.run(name, { params: { how: "explicit" }, traceparent: EXPLICIT });
  });
  await client.jobs.run(name, { params: { how: "untraced" } });

  const seen = {};
  await tracer.startActiveSpan("start-up", () => client.jobs.work(name, ({ params }) => (seen[params.how] = activeTrace())));
  await eventually(() => Object.keys(seen).length === 4);
  assert.deepEqual(seen, { run: AMBIENT, step: AMBIENT, explicit: { traceparent: EXPLICIT, tracestate: undefined }, untraced: undefined });
});
