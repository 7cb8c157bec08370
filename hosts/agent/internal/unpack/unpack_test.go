package unpack

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

var (
	keepOwner = Options{OS: "linux", Arch: "amd64", UID: -1, GID: -1}
	builtAt   = time.Date(2024, 5, 6, 7, 8, 10, 0, time.UTC)
)

type entry struct {
	name string
	kind byte
	mode fs.FileMode
	text string // content, or the target of a link
}

func file(name, content string) entry    { return entry{name, tar.TypeReg, 0o644, content} }
func symlink(name, target string) entry  { return entry{name, tar.TypeSymlink, 0o777, target} }
func hardLink(name, target string) entry { return entry{name, tar.TypeLink, 0o644, target} }

func tarOf(t *testing.T, entries ...entry) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		h := &tar.Header{Name: e.name, Typeflag: e.kind, Mode: int64(e.mode.Perm()), Linkname: e.text, ModTime: builtAt}
		if e.mode&fs.ModeSetuid != 0 {
			h.Mode |= 0o6000
		}
		content := ""
		if e.kind == tar.TypeReg {
			h.Linkname, h.Size, content = "", int64(len(e.text)), e.text
		}
		require.NoError(t, w.WriteHeader(h))
		_, err := w.Write([]byte(content))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

func gzipped(t *testing.T, content []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(content)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return out.Bytes()
}

func tarGzOf(t *testing.T, entries ...entry) []byte { return gzipped(t, tarOf(t, entries...)) }

func tarZstOf(t *testing.T, entries ...entry) []byte {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	return w.EncodeAll(tarOf(t, entries...), nil)
}

// zipOf writes entries of mode 0 as Windows does, and others as Unix does.
func zipOf(t *testing.T, entries ...entry) []byte {
	types := map[byte]fs.FileMode{tar.TypeDir: fs.ModeDir, tar.TypeSymlink: fs.ModeSymlink, tar.TypeChar: fs.ModeDevice | fs.ModeCharDevice, tar.TypeFifo: fs.ModeNamedPipe}

	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, e := range entries {
		h := &zip.FileHeader{Name: e.name, Method: zip.Deflate, Modified: builtAt}
		if e.mode != 0 {
			h.SetMode(e.mode | types[e.kind])
		}
		content, err := w.CreateHeader(h)
		require.NoError(t, err)
		_, err = content.Write([]byte(e.text))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

type format func(*testing.T, ...entry) []byte

func forEachFormat(t *testing.T, test func(*testing.T, format)) {
	t.Parallel()
	for name, pack := range map[string]format{"tar": tarOf, "tar.gz": tarGzOf, "tar.xz": tarXZOf, "tar.zst": tarZstOf, "zip": zipOf} {
		t.Run(name, func(t *testing.T) { test(t, pack) })
	}
}

// run unpacks an archive under small limits, and checks that nothing but the result is left.
func run(ctx context.Context, t *testing.T, archive []byte, o Options) (dir string, err error) {
	t.Helper()
	path, parent := filepath.Join(t.TempDir(), "package"), t.TempDir()
	require.NoError(t, os.WriteFile(path, archive, 0o600))

	dir = filepath.Join(parent, "release")
	err = extract(ctx, path, dir, o, limits{bytes: 4 << 20, files: 50})

	want := []string{dir}
	if err != nil {
		want = nil
	}
	left, _ := filepath.Glob(filepath.Join(parent, "*"))
	require.Equal(t, want, left)
	return dir, err
}

func mustUnpack(t *testing.T, archive []byte) string {
	t.Helper()
	dir, err := run(t.Context(), t, archive, keepOwner)
	require.NoError(t, err)
	return dir
}

func assertFails(t *testing.T, archive []byte, code errs.Code, message string) {
	t.Helper()
	_, err := run(t.Context(), t, archive, keepOwner)
	assert.ErrorContains(t, err, message)
	assert.Equal(t, code, errs.CodeOf(err), "%v", err)
}

func assertFile(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, content, string(got))
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Equal(t, mode, info.Mode(), path)
}

func TestKeepsExecutableBitsAndTimesButNoSetuid(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		dir := mustUnpack(t, pack(t,
			entry{"./", tar.TypeDir, 0o700, ""}, entry{"./read-only/", tar.TypeDir, 0o555, ""}, file("./read-only/a", "a"),
			entry{"bin/shop", tar.TypeReg, 0o777 | fs.ModeSetuid | fs.ModeSetgid, "program"}, entry{"key", tar.TypeReg, 0o400, "secret"},
			file("twice", "first"), file("twice", "second"), file("a..b", "")))

		assertFile(t, dir+"/read-only/a", "a", 0o644)
		assertFile(t, dir+"/bin/shop", "program", 0o755)
		assertFile(t, dir+"/key", "secret", 0o600)
		assertFile(t, dir+"/twice", "second", 0o644)
		assertFile(t, dir+"/a..b", "", 0o644)

		for _, name := range []string{".", "bin", "read-only"} {
			info, err := os.Stat(filepath.Join(dir, name))
			require.NoError(t, err)
			assert.Equal(t, fs.ModeDir|0o755, info.Mode(), name)
		}
		info, err := os.Stat(dir + "/key")
		require.NoError(t, err)
		assert.True(t, builtAt.Equal(info.ModTime()))
	})
}

// nomad#2292
func TestLinksInsideThePackageWork(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		dir := mustUnpack(t, pack(t,
			symlink("lib/lib.so", "lib.so.1"), file("lib/lib.so.1", "code"),
			symlink("lib64", "lib"), symlink("bin/lib.so", "../lib64/lib.so"), symlink("log", "made/later")))

		assertFile(t, dir+"/lib/lib.so", "code", 0o644)
		assertFile(t, dir+"/bin/lib.so", "code", 0o644)
		target, err := os.Readlink(dir + "/lib/lib.so")
		require.NoError(t, err)
		assert.Equal(t, "lib.so.1", target)
	})
}

// go-getter#175, nomad#16167
func TestRejectsWhatLeavesTheDirectory(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		outside := t.TempDir()
		for _, c := range []struct {
			message string
			entries []entry
		}{
			{`contains ".."`, []entry{file("../x", "x")}},
			{`contains ".."`, []entry{file("a/../../x", "x")}},
			{"absolute path", []entry{file(outside+"/x", "x")}},
			{"outside the package", []entry{symlink("a", outside)}},
			{"outside the package", []entry{symlink("a/b", "../../x")}},
			{"outside the package", []entry{symlink("out", "d/up/.."), symlink("d/up", "..")}}, // each looks harmless alone
			{"outside the package", []entry{symlink("out", "missing/../..")}},
			{"used as a directory", []entry{symlink("a", outside), file("a/x", "x")}},
			{"both a directory", []entry{file("a/x", "x"), symlink("a", outside)}},
			{"loop", []entry{symlink("a", "b"), symlink("b", "a")}},
			{"special file", []entry{{"null", tar.TypeChar, 0o666, ""}}},
			{"special file", []entry{{"pipe", tar.TypeFifo, 0o666, ""}}},
			{"1 to 1024 bytes", []entry{file(strings.Repeat("a/", 600)+"x", "")}},
		} {
			assertFails(t, pack(t, append([]entry{file("first", "ok")}, c.entries...)...), errs.InvalidArgument, c.message)
		}

		// A file replaces a link of the same name, and is not written through it.
		dir := mustUnpack(t, pack(t, symlink("a", outside+"/x"), file("a", "x")))
		assertFile(t, dir+"/a", "x", 0o644)
		assert.NoFileExists(t, outside+"/x")
	})
}

func TestHardLinks(t *testing.T) {
	t.Parallel()
	dir := mustUnpack(t, tarOf(t, file("a", "shared"), hardLink("d/b", "./a"), hardLink("a", "a")))
	assertFile(t, dir+"/d/b", "shared", 0o644)

	for _, target := range []string{"../package", "/a", "missing", "d/link"} {
		assertFails(t, tarOf(t, file("a", ""), symlink("d/link", "../a"), hardLink("b", target)), errs.InvalidArgument, "not an earlier file")
	}
}

// go-getter#175, nomad#16167
func TestRejectsBombs(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		half := strings.Repeat("\x00", 2<<20)
		mustUnpack(t, pack(t, file("a", half), file("b", half)))
		assertFails(t, pack(t, file("a", half), file("b", half), file("c", "1")), errs.TooLarge, "4194304 bytes")

		var files []entry
		for i := range 51 {
			files = append(files, file(strings.Repeat("f", i+1), ""))
		}
		mustUnpack(t, pack(t, files[:50]...))
		assertFails(t, pack(t, files...), errs.TooLarge, "50 files")
		assertFails(t, pack(t, file(strings.Repeat("d/", 50)+"x", "")), errs.TooLarge, "50 files")
	})
}

func TestRejectsABombBehindTheLastFile(t *testing.T) {
	t.Parallel()
	assertFails(t, gzipped(t, append(tarOf(t, file("a", "")), make([]byte, 5<<20)...)), errs.TooLarge, "bytes")
}

func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return string(b)
}

func TestRejectsTruncatedArchives(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		whole := pack(t, file("a", noise(1000)), file("b", noise(2000)))
		for _, size := range []int{600, 1520, 1536, len(whole) - 512, len(whole) - 1} {
			assertFails(t, whole[:size], errs.Corrupt, "truncated or damaged")
		}
	})
}

func TestRejectsDamagedContent(t *testing.T) {
	t.Parallel()
	for _, pack := range []format{tarGzOf, tarZstOf, zipOf} { // plain tar has no checksum of content
		archive := pack(t, file("a", noise(100_000)))
		archive[len(archive)/2] ^= 1
		assertFails(t, archive, errs.Corrupt, "truncated or damaged")
	}
}

func TestRejectsOtherFormats(t *testing.T) {
	t.Parallel()
	for _, content := range [][]byte{nil, []byte("#!/bin/sh\n"), []byte(noise(5000)), gzipped(t, []byte(noise(5000)))} {
		assertFails(t, content, errs.InvalidArgument, "not a tar, tar.gz, tar.xz, tar.zst or zip")
	}
}

func TestZipFromWindows(t *testing.T) {
	t.Parallel()
	dir := mustUnpack(t, zipOf(t, entry{name: `bin\`}, entry{name: `bin\shop`, text: "program"}, entry{name: "conf/a.txt", text: "a"}))
	assertFile(t, dir+"/bin/shop", "program", 0o755)
	assertFile(t, dir+"/conf/a.txt", "a", 0o755)

	assertFails(t, zipOf(t, entry{name: `..\x`}), errs.InvalidArgument, `contains ".."`)
}

func TestZipFromMacOS(t *testing.T) {
	t.Parallel()
	dir := mustUnpack(t, zipOf(t, file("café", "x"), entry{"__MACOSX/", tar.TypeDir, 0o755, ""}, file("__MACOSX/._café", "metadata")))
	assertFile(t, dir+"/café", "x", 0o644)
	assert.NoDirExists(t, dir+"/__MACOSX")
}

// It is not parallel, because the limit that stands in for a full disk applies to the whole process.
func TestAFullDiskLeavesNothingBehind(t *testing.T) {
	archive := tarGzOf(t, file("small", "x"), file("large", strings.Repeat("x", 4<<20-1)))

	var before syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 3 << 20, Max: before.Max}))
	defer func() { require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before)) }()

	assertFails(t, archive, errs.StorageFull, "release")
}

func TestCancel(t *testing.T) {
	forEachFormat(t, func(t *testing.T, pack format) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := run(ctx, t, pack(t, file("a", "a")), keepOwner)
		assert.Equal(t, errs.Canceled, errs.CodeOf(err))
	})
}

func TestRemovesWhatACrashLeftButNoExistingDirectory(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	require.NoError(t, os.WriteFile(parent+"/package", tarOf(t, file("a", "a")), 0o600))
	require.NoError(t, os.MkdirAll(parent+"/.release.unpacking/old", 0o700))

	require.NoError(t, Archive(t.Context(), parent+"/package", parent+"/release", keepOwner))
	assert.NoDirExists(t, parent+"/.release.unpacking")
	assert.NoDirExists(t, parent+"/release/old")

	assert.ErrorIs(t, Archive(t.Context(), parent+"/package", parent+"/release", keepOwner), fs.ErrExist)
	assertFile(t, parent+"/release/a", "a", 0o644)
}

func TestOwner(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("only root can give files away")
	}

	dir, err := run(t.Context(), t, tarOf(t, file("d/a", ""), symlink("link", "d/a")), Options{UID: 1234, GID: 5678})
	require.NoError(t, err)
	for _, name := range []string{".", "d", "d/a", "link"} {
		info, err := os.Lstat(filepath.Join(dir, name))
		require.NoError(t, err)
		owner := info.Sys().(*syscall.Stat_t)
		assert.Equal(t, [2]uint32{1234, 5678}, [2]uint32{owner.Uid, owner.Gid}, name)
	}
}

func TestZipDirectoryIsNotReadPastTheFileLimit(t *testing.T) {
	t.Parallel()
	// The end record declares one entry. Reading all 10,000 would end in a format error.
	archive := zipOf(t, file("a", ""))
	directory, end := bytes.Index(archive, []byte(zipEntrySignature)), bytes.Index(archive, []byte("PK\x05\x06"))
	entries := bytes.Repeat(archive[directory:end], 10_000)
	binary.LittleEndian.PutUint32(archive[end+12:], uint32(len(entries)))
	assertFails(t, slices.Concat(archive[:directory], entries, archive[end:]), errs.TooLarge, "50 files")
}

func TestNamesTheLimitOfTheZstdWindow(t *testing.T) {
	t.Parallel()
	const frameWith512MiBWindow = "\x28\xb5\x2f\xfd\x00\x98\x01\x00\x00"
	assertFails(t, []byte(frameWith512MiBWindow), errs.TooLarge, "128 MiB")
}

func TestRenderedFilesFollowNoLink(t *testing.T) {
	o, outside := keepOwner, t.TempDir()
	o.Files = map[string]string{"soft": "secret", "hard": "secret", "new/file": "secret"}
	dir, err := run(t.Context(), t, tarOf(t, file("public", "text"), symlink("soft", outside+"/a"), hardLink("hard", "public")), o)
	require.NoError(t, err)
	assertFile(t, filepath.Join(dir, "public"), "text", 0o644)
	for name := range o.Files {
		assertFile(t, filepath.Join(dir, name), "secret", 0o600)
	}

	for name, want := range map[string]string{"out/a": "file or link", "dir": "not a directory", "../a": "..", outside + "/a": "absolute"} {
		o.Files = map[string]string{name: "secret"}
		_, err := run(t.Context(), t, tarOf(t, symlink("out", outside), file("dir/a", "")), o)
		assert.ErrorContains(t, err, want)
	}
	assert.NoFileExists(t, outside+"/a")
}
