// Completes the output of tsc: fills in the version.

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";

const RELEASE = "0.7.0";

const read = (file) => readFileSync(file, "utf8");
const git = (...args) => spawnSync("git", args, { encoding: "utf8" }).stdout?.trim() ?? "";

/** Returns the version that Go gives the binary: the tag of HEAD, or a pseudo-version that sorts after the previous tag. */
function versionOfCommit() {
  const [seconds, commit] = git("rev-list", "--max-count=1", "--timestamp", "HEAD").split(" ");
  if (!commit) return RELEASE;
  const suffix = `${new Date(seconds * 1000).toISOString().replace(/\D/g, "").slice(0, 14)}-${commit.slice(0, 12)}`;

  const tag = /^v(\d+\.\d+)\.(\d+)(-.+|)-(\d+)-g\w+$/.exec(git("describe", "--tags", "--long", "--match=v[0-9]*.[0-9]*.[0-9]*"));
  if (!tag) return `${RELEASE}-${suffix}`;
  const [, minor, patch, prerelease, distance] = tag;
  if (distance === "0") return `${minor}.${patch}${prerelease}`;
  return prerelease ? `${minor}.${patch}${prerelease}.0.${suffix}` : `${minor}.${Number(patch) + 1}-0.${suffix}`;
}

const declared = JSON.parse(read("package.json")).version;
const version = declared === RELEASE ? versionOfCommit() : declared;

// npm sets this variable in its temporary clone of a git dependency. A developer's checkout must stay clean.
const manifests = process.env._PACOTE_NO_PREPARE_ ? ["../../package.json"] : [];
for (const file of ["dist/version.js", ...manifests]) writeFileSync(file, read(file).replace(`"${RELEASE}"`, `"${version}"`));
