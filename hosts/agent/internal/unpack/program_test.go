package unpack

import (
	"archive/tar"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func elfHeader(machine string) string {
	return "\x7fELF\x02\x01" + strings.Repeat("\x00", 12) + machine
}

func TestCheckProgram(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	require.NoError(t, err)
	assert.NoError(t, CheckProgram("", self, runtime.GOOS, runtime.GOARCH))
	assert.ErrorContains(t, CheckProgram("", self, "linux", "s390x"), "built for "+runtime.GOOS+"/"+runtime.GOARCH)

	rest := strings.Repeat("\x00", 16)
	path := filepath.Join(t.TempDir(), "program")
	for content, want := range map[string]string{
		elfHeader("\xb7\x00"):              "built for linux/arm64, but this host is linux/amd64",
		"\xcf\xfa\xed\xfe\x0c\x00\x00\x01": "built for darwin/arm64,",
		"\xca\xfe\xba\xbe\x00\x00\x00\x02" + "\x01\x00\x00\x07" + rest + "\x01\x00\x00\x0c" + rest: "built for darwin/amd64+arm64,",
		"MZ\x90\x00":                       "built for windows,",
		elfHeader("\x3e\x00"):              "",
		elfHeader("\x03\x00"):              "", // 386
		"#!/bin/sh\r\n":                    "CRLF",
		"#!/usr/bin/env sh\r\n":            "CRLF",
		"#! /no/such/shell -e\n":           `interpreter "/no/such/shell"`,
		"#!/bin/sh\n":                      "",
		"\xca\xfe\xba\xbe\x00\x00\x00\x41": "", // a Java class
	} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o755))
		err := CheckProgram("", path, "linux", "amd64")
		if want == "" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, want)
		}
	}
}

func TestArchiveChecksOnlyTheProgram(t *testing.T) {
	t.Parallel()
	archive := tarOf(t, entry{"amd64", tar.TypeReg, 0o755, elfHeader("\x3e\x00")}, entry{"arm64", tar.TypeReg, 0o755, elfHeader("\xb7\x00")}, file("d/text", ""))

	for program, want := range map[string]string{
		"amd64": "", "arm64": "program arm64 is built for linux/arm64", "d/text": "chmod +x", "d": "not a file", "missing": "does not exist", "../x": "inside the package",
	} {
		o := keepOwner
		o.Program = program
		_, err := run(t.Context(), t, archive, o)
		if want == "" {
			assert.NoError(t, err)
		} else {
			assert.ErrorContains(t, err, want)
		}
	}
}

func TestMissingProgramSuggestsTheWayOut(t *testing.T) {
	t.Parallel()
	dir := mustUnpack(t, tarOf(t, file("shop-1.0/bin/shop", "")))
	assert.ErrorContains(t, CheckProgram(dir, "bin/shop", "linux", "amd64"), "write shop-1.0/bin/shop")
	assert.ErrorContains(t, CheckProgram(dir, "python3", "linux", "amd64"), "absolute path")
}
