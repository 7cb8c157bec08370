package appfile_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/appfile"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const shop = `name: shop
area: prod
hosts: {role: web}
package: {linux/amd64: dist/shop.tar.gz}
command: [bin/shop, --port, "8080"]
user: shop
env: {DB: "${shop/db.url}"}
service: {port: 8080, check: {http: /health}}
restart: {memory: 512MiB, unhealthy: 3, on_change: [/etc/shop.conf]}
uses: [orders]
handles: [resize]
update: {canary: 1, promote: auto, batch: 25%, healthy_for: 10s, deadline: 5m}
`

func parse(t *testing.T, text string) *appfile.File {
	t.Helper()
	f, err := appfile.Parse("shop.yaml", []byte(text), nil)
	require.NoError(t, err)
	return f
}

func TestEveryField(t *testing.T) {
	want := api.AppSpec{
		Hosts: map[string]string{"role": "web"}, Package: map[string]string{"linux/amd64": "dist/shop.tar.gz"},
		Command: []string{"bin/shop", "--port", "8080"}, User: "shop", Env: map[string]string{"DB": "${shop/db.url}"},
		Service: &api.ServiceSpec{Port: 8080, Check: api.CheckSpec{HTTP: "/health"}},
		Restart: api.RestartSpec{Memory: "512MiB", Unhealthy: 3, OnChange: []string{"/etc/shop.conf"}},
		Uses:    []string{"orders"}, Handles: []string{"resize"},
		Update: api.UpdateSpec{
			Canary: 1, Promote: "auto", Batch: "25%",
			HealthyFor: operation.Duration(10 * time.Second), Deadline: operation.Duration(5 * time.Minute),
		},
	}
	for name, text := range map[string]string{
		"plain":             shop,
		"saved on Windows":  "\ufeff" + strings.ReplaceAll(shop, "\n", "\r\n"),
		"document markers":  "---\n" + shop + "---\n",
		"fields of editors": "$schema: app.json\nx-team: shop\n" + shop,
	} {
		f := parse(t, text)
		assert.Equal(t, api.AppRef{Area: "prod", Name: "shop"}, f.App, name)
		assert.Equal(t, want, f.Spec, name)
	}
}

func TestScalarsStayAsWritten(t *testing.T) {
	f := parse(t, `name: 007
package: 1.10
hosts: {version: 1.10, gpu: no}
command: [sleep, 1e3, 0x10, true]
env: {MASK: 022, DEBUG: False, DAY: 2026-12-24, EMPTY: }
update: {batch: 2}`)

	assert.Equal(t, "007", f.App.Name)
	assert.Equal(t, map[string]string{"version": "1.10", "gpu": "no"}, f.Spec.Hosts)
	assert.Equal(t, []string{"sleep", "1e3", "0x10", "true"}, f.Spec.Command)
	assert.Equal(t, map[string]string{"MASK": "022", "DEBUG": "False", "DAY": "2026-12-24", "EMPTY": ""}, f.Spec.Env)
	assert.Equal(t, "2", f.Spec.Update.Batch)
}

func TestErrorsNameFileLineAndField(t *testing.T) {
	for text, want := range map[string]string{
		"":                               "shop.yaml contains no app",
		"- name: a":                      "shop.yaml: line 1: want the fields of an app, not a list",
		"name: a\n---\nname: b":          "shop.yaml: line 3: a second document begins",
		"apiVersion: v1":                 "shop.yaml: line 1: apiVersion: this is a Kubernetes manifest",
		"user: a":                        "shop.yaml: line 1: name: missing",
		"user: a\nname: Shop":            `shop.yaml: line 2: name: "Shop" is not valid`,
		"name: a\nhosts:\nuser: a":       "shop.yaml: line 2: hosts: empty",
		"name: a\nname: b":               `shop.yaml: line 2: duplicate key "name"`,
		"name: a\nservice:\n  prot: 1":   `shop.yaml: line 3: service.prot: unknown field "prot"; want one of port, check`,
		"name: a\nservice: {port: http}": `shop.yaml: line 2: service.port: "http" is not valid: want a whole number`,
		"name: a\ncommand: run --fast":   `shop.yaml: line 2: command: want a list, not "run --fast"`,
		"name: a\ncommand: [run]":        `shop.yaml: line 2: command: "run" is not valid: want an absolute path`,
		"name: a\ncommand: [run]\npackage: {linux: dist}": `shop.yaml: line 3: package: "linux" is not valid: want a platform`,
		"name: a\nenv:\n  A: null":                        "shop.yaml: line 3: env.A: null means no value",
		"name: a\nupdate: {deadline: 3w}":                 `shop.yaml: line 2: update.deadline: "3w" is not valid: want a duration`,
		"name: a\nupdate: {healthy_for: 0s}":              `shop.yaml: line 2: update.healthy_for: "0s" is not valid`,
		strings.Repeat("#", appfile.MaxBytes+1):           "the maximum of an app file",
	} {
		_, err := appfile.Parse("shop.yaml", []byte(text), nil)
		assert.ErrorContains(t, err, want)
		assert.Equal(t, errs.InvalidArgument, errs.CodeOf(err), want)
	}
}

func TestNoEmptyFieldIsIgnored(t *testing.T) {
	var visit func(block reflect.Type, prefix, text, indent string)
	visit = func(block reflect.Type, prefix, text, indent string) {
		if block.Kind() == reflect.Pointer {
			block = block.Elem()
		}
		if block.Kind() != reflect.Struct {
			return
		}

		for _, field := range reflect.VisibleFields(block) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			nested := text + "\n" + indent + name + ": "
			for _, empty := range []string{"", "null", "~"} {
				_, err := appfile.Parse("shop.yaml", []byte(nested+empty), nil)
				if strings.Contains(" env files uses handles restart on_change stop update check ", " "+name+" ") {
					assert.NotContains(t, fmt.Sprint(err), ": empty")
				} else {
					assert.ErrorContains(t, err, " "+prefix+name+": empty")
				}
			}
			visit(field.Type, prefix+name+".", nested, indent+"  ")
		}
	}
	visit(reflect.TypeFor[api.AppSpec](), "", "name: a", "")

	_, err := appfile.Parse("shop.json", []byte(`{"name": "a", "service": {"check": {"http": ""}}}`), nil)
	assert.ErrorContains(t, err, "service.check.http: empty")

	f := parse(t, "name: a\ncommand: [/bin/a]\nservice: {}\nuses: []\nx-note:")
	assert.NotNil(t, f.Spec.Service)
}

func TestExampleIsValid(t *testing.T) {
	b, err := os.ReadFile("../../examples/app/hello.yaml")
	require.NoError(t, err)
	assert.DirExists(t, filepath.Join("../../examples/app", parse(t, string(b)).Spec.Package[api.AnyPlatform]))
}

func TestLocateServerErrors(t *testing.T) {
	f := parse(t, shop)
	assert.ErrorContains(t, f.Locate(errs.Invalid("restart.memory", "x", "a size")), "shop.yaml: line 9: restart.memory")

	unrelated := errs.New(errs.NoLeader, "no leader")
	assert.Same(t, unrelated, f.Locate(unrelated))
}

func write(t *testing.T, dir, name, content string, mode os.FileMode) {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(content), mode))
}

func pack(t *testing.T, dir string) []byte {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, appfile.Pack(t.Context(), &b, dir))
	return b.Bytes()
}

func TestPackIsReproducible(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	write(t, first, "bin/run", "#!/bin/sh", 0o755)
	write(t, first, "lib.so.1", "code", 0o644)
	require.NoError(t, os.Symlink("lib.so.1", filepath.Join(first, "lib.so")))

	// The same files in another order, with another umask and time, in a repository.
	require.NoError(t, os.Symlink("lib.so.1", filepath.Join(second, "lib.so")))
	write(t, second, "lib.so.1", "code", 0o600)
	write(t, second, "bin/run", "#!/bin/sh", 0o700)
	write(t, second, ".git/HEAD", "main", 0o600)
	require.NoError(t, os.Chtimes(filepath.Join(second, "bin/run"), time.Time{}, time.Unix(1e9, 0)))

	archive := pack(t, first)
	require.Equal(t, archive, pack(t, second))

	unzipped, err := gzip.NewReader(bytes.NewReader(archive))
	require.NoError(t, err)
	var entries []string
	r := tar.NewReader(unzipped)
	for h, err := r.Next(); err != io.EOF; h, err = r.Next() {
		require.NoError(t, err)
		content, err := io.ReadAll(r)
		require.NoError(t, err)
		entries = append(entries, fmt.Sprintf("%s %o %s%s", h.Name, h.Mode, h.Linkname, content))
	}
	assert.Equal(t, []string{"bin/ 755 ", "bin/run 755 #!/bin/sh", "lib.so 755 lib.so.1", "lib.so.1 644 code"}, entries)

	write(t, second, "lib.so.1", "Code", 0o600)
	assert.NotEqual(t, archive, pack(t, second))
}

func hashOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

func TestUploadReplacesPathsWithHashes(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "dist/run", "#!/bin/sh", 0o755)
	write(t, dir, "arm.zip", "PK\x03\x04", 0o644)
	upload := func(_ context.Context, _ api.AppRef, path string) (api.Package, error) {
		b, err := os.ReadFile(path)
		return api.Package{Hash: hashOf(b)}, err
	}
	packed := hashOf(pack(t, filepath.Join(dir, "dist")))

	spec, err := parse(t, "name: a\ncommand: [run]\npackage: dist").Upload(t.Context(), dir, upload)
	require.NoError(t, err)
	assert.Equal(t, map[string]string{"any": packed}, spec.Package)

	spec, err = parse(t, "name: a\ncommand: [run]\npackage: {linux/amd64: dist/, linux/arm64: "+filepath.Join(dir, "arm.zip")+"}").Upload(t.Context(), dir, upload)
	require.NoError(t, err)
	assert.Equal(t, map[string]string{"linux/amd64": packed, "linux/arm64": hashOf([]byte("PK\x03\x04"))}, spec.Package)
}

func TestNothingIsUploadedIfAPackageIsUnusable(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "good/run", "#!/bin/sh", 0o755)
	write(t, dir, "page.jar", "<html>", 0o644)
	write(t, dir, "huge.zip", "PK", 0o644)
	require.NoError(t, os.Truncate(filepath.Join(dir, "huge.zip"), api.MaxPackageBytes+1))
	for _, name := range []string{"empty", "outward", "pipe"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	require.NoError(t, os.Symlink("../good/run", filepath.Join(dir, "outward/run")))
	require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "pipe/fifo"), 0o600))

	for path, want := range map[string]string{
		`""`:        "want the path",
		"missing":   "no such file or directory; paths are relative to the app file",
		"page.jar":  "is not a tar, tar.gz, tar.xz, tar.zst or zip archive",
		"huge.zip":  "the maximum of a package is 1 GiB",
		"empty":     "is empty",
		"outward":   "points to ../good/run",
		"pipe":      "is a device, socket or pipe",
		"pipe/fifo": "is neither a regular file nor a directory",
	} {
		f := parse(t, "name: a\ncommand: [run]\npackage:\n  any: good\n  linux/arm64: "+path)
		_, err := f.Upload(t.Context(), dir, func(context.Context, api.AppRef, string) (api.Package, error) {
			t.Errorf("%s: a package was uploaded", path)
			return api.Package{}, nil
		})
		assert.ErrorContains(t, err, "shop.yaml: line 5: package.linux/arm64: ")
		assert.ErrorContains(t, err, want)
	}
}

func TestSingleFilePackages(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"d/shop": "\x7fELF", "arm": "\x7fELF", "run.sh": "#!/bin/sh", "a.JAR": "PK", "a.zip": "PK", "a.txz": "\xfd7zXZ\x00", "a.js": "1",
	} {
		write(t, dir, name, content, 0o644)
	}
	upload := func(fields string) (api.AppSpec, error) {
		discard := func(context.Context, api.AppRef, string) (api.Package, error) { return api.Package{}, nil }
		return parse(t, "{name: a, "+fields+"}").Upload(t.Context(), dir, discard)
	}

	for fields, want := range map[string]string{
		"command: [./shop], package: d/shop":                         "shop",
		"command: [run.sh], package: run.sh":                         "run.sh",
		"command: [/java], package: a.JAR":                           "a.JAR",
		"command: [run], package: a.zip":                             "",
		"command: [run], package: a.txz":                             "",
		"command: [/node], package: a.js, package_file: b.js":        "b.js",
		"command: [bin/a], package: {any: d/shop, linux/arm64: arm}": "bin/a",
	} {
		spec, err := upload(fields)
		assert.NoError(t, err, fields)
		assert.Equal(t, want, spec.PackageFile, fields)
	}

	for fields, want := range map[string]string{
		"command: [java], package: a.JAR":                           "the only file of the package",
		"command: [a], package: d, package_file: a":                 "is a directory",
		"command: [shop], package: {any: d, linux/arm64: arm}":      "use one kind",
		"command: [/env], package: {any: d/shop, linux/arm64: arm}": "different names",
	} {
		_, err := upload(fields)
		assert.ErrorContains(t, err, want)
	}
}
