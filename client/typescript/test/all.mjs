// All tests run in one process, so that they share one LocalSwitch.

import "./config.mjs";
import "./connections.mjs";
import "./discovery.mjs";
import "./handlers.mjs";
import "./jobs.mjs";
import "./json.mjs";
import "./lifecycle.mjs";
import "./mq.mjs";
import "./names.mjs";
import "./options.mjs";
import "./security.mjs";
import "./store.mjs";
import "./testing.mjs";
import "./transactions.mjs";
import "./transport.mjs";
import "./workers.mjs";
