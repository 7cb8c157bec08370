// Sends a trace and a log record as the environment says, and prints the trace ID.
import {context, diag, DiagConsoleLogger, DiagLogLevel, logs, SeverityNumber, SpanKind, SpanStatusCode, trace} from '@opentelemetry/api';
import {NodeSDK} from '@opentelemetry/sdk-node';

diag.setLogger(new DiagConsoleLogger(), DiagLogLevel.WARN);
const sdk = new NodeSDK();
sdk.start();

const tracer = trace.getTracer('test');
const root = tracer.startSpan('GET /cart', {kind: SpanKind.SERVER});
const inRoot = trace.setSpan(context.active(), root);
tracer.startSpan('query', {attributes: {rows: 3}}, inRoot).setStatus({code: SpanStatusCode.ERROR, message: 'timeout'}).end();
logs.getLogger('test').emit({context: inRoot, severityNumber: SeverityNumber.WARN, body: 'the cart is empty'});
root.end();

await sdk.shutdown();
console.log(root.spanContext().traceId);
