// Package archtest enforces the architecture's rules with tests: which packages may import each other
// (layers.go, imports.go), what an applier may do (determinism.go), that a request writes only once
// (writes.go), and that every package is documented.
//
// It has no state. Only its own tests use it.
package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
)

// Module is the path prefix of this module's packages.
const Module = "nekoq/"

// root is the root of the repository, relative to the directory in which the tests run.
const root = "../.."

// Package is the output of go list for one package.
type Package struct {
	ImportPath   string
	Name         string
	Dir          string
	Doc          string
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
	Imports      []string
	TestImports  []string
	XTestImports []string
}

// List runs go list in dir over patterns.
func List(dir string, patterns ...string) ([]Package, error) {
	args := append([]string{
		"list", "-e", "-json=ImportPath,Name,Dir,Doc,GoFiles,TestGoFiles,XTestGoFiles,Imports,TestImports,XTestImports",
	}, patterns...)
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, stderr.Bytes())
	}

	var list []Package
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p Package
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return list, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		list = append(list, p)
	}
}
