import { createRequire } from "node:module";

// These are the packages that portal/lint installs.
const require = createRequire(new URL("../../../../portal/", import.meta.url));
const js = require("@eslint/js");
const ts = require("typescript-eslint");

export default [{ ignores: ["eslint.config.js"] }, js.configs.recommended, ...ts.configs.recommended];
