// Command build bundles the portal's third-party libraries into lib/. The portal's own modules are served unbundled.
//
//	go run ./portal/build          writes lib/*.js, lib/LICENSES.txt and portaltest/testdata/axe.min.js
//	go run ./portal/build -check   fails if those files are out of date
//
// lib/packages.txt pins every npm package by version and SHA-512. Packages are downloaded with "npm
// pack", and none of their code is run.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"
)

// bundles maps each output file to its entry module, which exports what the portal uses. Tree shaking
// removes the rest.
var bundles = map[string]string{
	"preact.js": `import {h} from "preact"; import htm from "htm"; export const html = htm.bind(h);
		export {render, createContext, Fragment} from "preact";
		export {useState, useEffect, useMemo, useRef, useContext, useLayoutEffect, useErrorBoundary} from "preact/hooks";`,
	"uplot.js": `export {default} from "uplot";`,
	"codemirror.js": `export {EditorState, Compartment} from "@codemirror/state";
		export {EditorView, keymap, lineNumbers, drawSelection, highlightSpecialChars} from "@codemirror/view";
		export {history, historyKeymap, defaultKeymap, indentWithTab} from "@codemirror/commands";
		export {syntaxHighlighting, HighlightStyle, StreamLanguage, bracketMatching, foldGutter, indentOnInput, syntaxTree} from "@codemirror/language";
		export {search, searchKeymap, highlightSelectionMatches} from "@codemirror/search";
		export {linter, lintGutter} from "@codemirror/lint";
		export {json, jsonParseLinter} from "@codemirror/lang-json"; export {yaml} from "@codemirror/lang-yaml";
		export {toml} from "@codemirror/legacy-modes/mode/toml"; export {tags} from "@lezer/highlight";`,
	"minisearch.js": `export {default as MiniSearch} from "minisearch"; export {stemmer} from "stemmer";`,
	"highlight.js": `export {default as hljs} from "highlight.js/lib/core";
		import bash from "highlight.js/lib/languages/bash"; import shell from "highlight.js/lib/languages/shell";
		import go from "highlight.js/lib/languages/go"; import python from "highlight.js/lib/languages/python";
		import typescript from "highlight.js/lib/languages/typescript"; import java from "highlight.js/lib/languages/java";
		import json from "highlight.js/lib/languages/json"; import yaml from "highlight.js/lib/languages/yaml";
		import ini from "highlight.js/lib/languages/ini"; import sql from "highlight.js/lib/languages/sql";
		export const languages = {bash, shell, go, python, typescript, java, json, yaml, ini, sql};`,
}

func main() {
	log.SetFlags(0)
	check := flag.Bool("check", false, "compare with lib/, write nothing")
	cache := flag.String("cache", filepath.Join(os.TempDir(), "portal-packages"), "folder for the npm packages")
	flag.Parse()
	if err := fetchAll("portal/lib/packages.txt", *cache); err != nil {
		log.Fatal(err)
	}
	out, licences := map[string][]byte{}, map[string]string{}
	for name, entry := range bundles {
		code, err := bundle(entry, *cache, licences)
		if err != nil {
			log.Fatalf("%s: %v", name, err)
		}
		out[name] = code
	}
	var text strings.Builder
	for _, pkg := range slices.Sorted(maps.Keys(licences)) {
		fmt.Fprintf(&text, "==== %s\n\n%s\n\n", pkg, strings.TrimSpace(licences[pkg]))
	}
	out["LICENSES.txt"] = []byte(text.String())
	axe, err := os.ReadFile(filepath.Join(*cache, "node_modules", "axe-core", "axe.min.js")) // for the tests
	if err != nil {
		log.Fatal(err)
	}
	out["../portaltest/testdata/axe.min.js"] = axe

	for _, name := range slices.Sorted(maps.Keys(out)) {
		path := filepath.Join("portal/lib", name)
		fmt.Printf("%-16s %7d bytes, %6d with gzip\n", name, len(out[name]), gzipSize(out[name]))
		if have, err := os.ReadFile(path); *check && (err != nil || !bytes.Equal(have, out[name])) {
			log.Fatalf("%s is not what lib/packages.txt gives: run go run ./portal/build", path)
		}
		if !*check {
			if err := os.WriteFile(path, out[name], 0o644); err != nil {
				log.Fatal(err)
			}
		}
	}
}

// bundle builds one ES module, and adds the licence of each package that contributes code to licences.
func bundle(entry, cache string, licences map[string]string) ([]byte, error) {
	res := api.Build(api.BuildOptions{
		Stdin: &api.StdinOptions{Contents: entry, ResolveDir: cache}, AbsWorkingDir: cache,
		Bundle: true, Format: api.FormatESModule, Target: api.ES2022, Charset: api.CharsetUTF8, LegalComments: api.LegalCommentsNone,
		MinifyWhitespace: true, MinifyIdentifiers: true, MinifySyntax: true, Metafile: true,
	})
	if len(res.Errors) > 0 {
		return nil, errors.New(res.Errors[0].Text)
	}

	var meta struct {
		Outputs map[string]struct {
			Inputs map[string]struct{ BytesInOutput int }
		}
	}
	if err := json.Unmarshal([]byte(res.Metafile), &meta); err != nil {
		return nil, err
	}

	for _, o := range meta.Outputs {
		for file, in := range o.Inputs {
			pkg := packageOf(file)
			if in.BytesInOutput == 0 || pkg == "" {
				continue
			}
			text, err := readLicence(filepath.Join(cache, "node_modules", pkg))
			if err != nil {
				return nil, fmt.Errorf("no licence, no bundle: %w", err)
			}
			licences[pkg] = string(text)
		}
	}
	return res.OutputFiles[0].Contents, nil
}

func readLicence(dir string) (text []byte, err error) {
	for _, name := range []string{"LICENSE.txt", "license", "LICENSE"} {
		if text, err = os.ReadFile(filepath.Join(dir, name)); err == nil {
			break
		}
	}
	return text, err
}

func packageOf(file string) string {
	_, rest, ok := strings.Cut(file, "node_modules/")
	parts := strings.Split(rest, "/")
	if !ok {
		return ""
	}
	if strings.HasPrefix(rest, "@") {
		return parts[0] + "/" + parts[1]
	}
	return parts[0]
}

func fetchAll(list, cache string) error {
	data, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return err
	}
	for line := range strings.Lines(string(data)) {
		var name, version, sum string
		if n, _ := fmt.Sscan(line, &name, &version, &sum); n < 3 || name == "#" {
			continue
		}
		if err := fetch(name, version, sum, cache); err != nil {
			return fmt.Errorf("%s %s: %w", name, version, err)
		}
	}
	return nil
}

// fetch downloads a package unless it is cached, verifies its checksum, and unpacks it into cache/node_modules.
func fetch(name, version, sum, cache string) error {
	file := filepath.Join(cache, strings.ReplaceAll(strings.TrimPrefix(name, "@"), "/", "-")+"-"+version+".tgz")
	if _, err := os.Stat(file); err != nil {
		cmd := exec.Command("npm", "pack", "--silent", name+"@"+version)
		cmd.Dir, cmd.Stderr = cache, os.Stderr
		if err := cmd.Run(); err != nil {
			return err
		}
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if got := sha512.Sum512(data); base64.StdEncoding.EncodeToString(got[:]) != sum {
		return errors.New("the package is not the one that packages.txt pins")
	}
	return unpack(data, filepath.Join(cache, "node_modules", name))
}

func unpack(tgz []byte, dir string) error {
	zr, err := gzip.NewReader(bytes.NewReader(tgz))
	if err != nil {
		return err
	}
	for tr := tar.NewReader(zr); ; {
		h, err := tr.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		_, rel, _ := strings.Cut(h.Name, "/") // the top directory is usually "package", but not always
		if h.Typeflag != tar.TypeReg || !filepath.IsLocal(rel) {
			continue
		}

		path := filepath.Join(dir, rel)
		body, err := io.ReadAll(tr)
		if err == nil {
			err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, body, 0o644))
		}
		if err != nil {
			return err
		}
	}
}

func gzipSize(b []byte) int {
	var buf bytes.Buffer
	w, _ := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	w.Write(b)
	w.Close()
	return buf.Len()
}
