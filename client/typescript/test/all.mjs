// All tests run in one process, so that they share one LocalSwitch.

import "./calls.mjs";
import "./config.mjs";
import "./connections.mjs";
import "./discovery.mjs";
import "./handlers.mjs";
import "./jobs.mjs";
import "./json.mjs";
import "./late-acks.mjs";
import "./lifecycle.mjs";
import "./merging.mjs";
import "./mq.mjs";
import "./names.mjs";
import "./opentelemetry/traces.mjs";
import "./options.mjs";
import "./security.mjs";
import "./sessions.mjs";
import "./stacks.mjs";
import "./store.mjs";
import "./testing.mjs";
import "./times.mjs";
import "./transactions.mjs";
import "./transport.mjs";
import "./workers.mjs";
