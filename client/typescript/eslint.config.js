import { createRequire } from "node:module";

// The repository has one installation of ESLint, in portal.
const require = createRequire(new URL("../../portal/", import.meta.url));
const { defineConfig } = require("eslint/config");
const js = require("@eslint/js");
const globals = require("globals");
const ts = require("typescript-eslint");

export default defineConfig(
  { ignores: ["dist/", "src/generated.ts"] },
  js.configs.recommended,
  { languageOptions: { globals: globals.node } },
  {
    files: ["src/**/*.ts"],
    extends: [ts.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
  },
);
