// Prints the sampler that the Jaeger remote sampler makes of the rate of the service shop.
import process from 'node:process';
import {setTimeout} from 'node:timers/promises';
import {JaegerRemoteSampler} from '@opentelemetry/sampler-jaeger-remote';
import {AlwaysOffSampler} from '@opentelemetry/sdk-trace';

const sampler = new JaegerRemoteSampler({endpoint: process.argv[2], serviceName: 'shop', poolingInterval: 20, initialSampler: new AlwaysOffSampler()});
while (!sampler.toString().includes('TraceIdRatioBased')) await setTimeout(20);
console.log(sampler.toString());
process.exit();
