package unpack

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"

	"nekoq/services/errs"
)

const (
	tarBlockBytes = 512
	// maxTarOverhead bounds the headers and padding of one file, on average.
	maxTarOverhead = 4 << 10
	// maxZstdWindow is what the zstd command accepts by default.
	maxZstdWindow = 128 << 20
	// maxXZDictionary bounds the memory of the decoder. It is twice what xz -9 uses.
	maxXZDictionary = 128 << 20
)

// readPackage adds the package at a path to the tree: as one file if that has a name, and otherwise unpacked.
func readPackage(source, singleFile string, t *tree) error {
	f, err := os.Open(source)
	if err != nil {
		return errs.File("the package "+source, err, "")
	}
	defer func() { _ = f.Close() }()
	if singleFile == "" {
		return readArchive(f, t)
	}

	info, err := f.Stat()
	if err != nil {
		return err
	}
	return t.addFile(singleFile, 0o755, time.Time{}, uint64(info.Size()), f)
}

func readArchive(f *os.File, t *tree) error {
	in := bufio.NewReaderSize(f, 64<<10)
	magic, _ := in.Peek(4)

	switch {
	case bytes.HasPrefix(magic, []byte("PK\x03\x04")), bytes.HasPrefix(magic, []byte("PK\x05\x06")):
		return readZip(f, t)

	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		r, err := gzip.NewReader(in)
		if err != nil {
			return damaged(err)
		}
		return readTar(r, t)

	case bytes.HasPrefix(magic, []byte("\xfd7zX")):
		return withLargeWindow(t.ctx, func() error { return readTarXZ(in, t) })

	case isZstd(magic):
		return withLargeWindow(t.ctx, func() error { return readTarZstd(in, t) })
	}
	return readTar(in, t)
}

// largeWindow is held by the one xz or zstd decoder that may run. Even a tiny package can ask for the largest
// window, and a host that joins unpacks the packages of all its apps at once.
var largeWindow = make(chan struct{}, 1)

func withLargeWindow(ctx context.Context, decode func() error) error {
	select {
	case largeWindow <- struct{}{}:
		defer func() { <-largeWindow }()
	case <-ctx.Done():
		return errs.From(ctx.Err())
	}

	defer runtime.GC() // frees this window before the next is allocated
	return decode()
}

func readTarXZ(in io.Reader, t *tree) error {
	r, err := xz.NewReader(in, maxXZDictionary)
	if err != nil {
		return damaged(err)
	}
	return readTar(r, t)
}

func readTarZstd(in io.Reader, t *tree) error {
	r, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxZstdWindow))
	if err != nil {
		return damaged(err)
	}
	defer r.Close()
	return readTar(r, t)
}

// isZstd also accepts a skippable frame, with which the files of pzstd begin.
func isZstd(magic []byte) bool {
	return string(magic) == "\x28\xb5\x2f\xfd" || (len(magic) == 4 && magic[0]&0xf0 == 0x50 && string(magic[1:]) == "\x2a\x4d\x18")
}

// tarStream bounds a decompressed stream, whose headers and padding can be a bomb too.
type tarStream struct {
	r     io.Reader
	t     *tree
	left  int64
	ended bool // a read came back empty
}

func (s *tarStream) Read(p []byte) (int, error) {
	if err := s.t.ctx.Err(); err != nil {
		return 0, errs.From(err)
	}

	n, err := s.r.Read(p)
	if s.left -= int64(n); s.left < 0 {
		return 0, s.t.tooManyBytes()
	}
	s.ended = s.ended || (n == 0 && errors.Is(err, io.EOF))
	return n, err
}

func readTar(r io.Reader, t *tree) error {
	in := bufio.NewReader(r)
	first, err := in.Peek(tarBlockBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return damaged(err)
	}
	if len(first) < 262 || string(first[257:262]) != "ustar" {
		return errs.New(errs.InvalidArgument,
			"the package is not a tar, tar.gz, tar.xz, tar.zst or zip archive with at least one file; for a single file, set package_file")
	}

	stream := &tarStream{r: in, t: t, left: t.limits.bytes + int64(t.limits.files)*maxTarOverhead}
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) { // the tree says what is wrong with the path
			return damaged(err)
		}
		if err := addTarEntry(t, h, archive); err != nil {
			return err
		}
	}

	// archive/tar accepts a stream that is cut between two files.
	if stream.ended {
		return damaged(errors.New("the end-of-archive marker is missing"))
	}
	// The checksum of the compression comes last.
	if _, err := io.Copy(io.Discard, stream); err != nil {
		return damaged(err)
	}
	return nil
}

func addTarEntry(t *tree, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeXGlobalHeader: // git archive writes one
		return nil
	case tar.TypeDir:
		return t.addDir(h.Name)
	case tar.TypeReg, tar.TypeGNUSparse:
		return t.addFile(h.Name, fs.FileMode(h.Mode).Perm(), h.ModTime, uint64(h.Size), content)
	case tar.TypeSymlink:
		return t.addSymlink(h.Name, h.Linkname)
	case tar.TypeLink:
		return t.addHardLink(h.Name, h.Linkname)
	}
	return rejected(h.Name, specialFile)
}

const specialFile = "is a device, pipe or other special file; only files, directories and links are allowed"

func readZip(f *os.File, t *tree) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}

	// archive/zip holds the whole central directory in memory.
	source := &zipSource{
		File:    f,
		left:    int64(t.limits.files)*maxZipDirectoryEntry + 1<<20,
		entries: t.limits.files + zipEntriesReadTwice,
		t:       t,
	}
	archive, err := zip.NewReader(source, info.Size())
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) {
		return damaged(err)
	}
	source.opened = true

	if len(archive.File) > t.limits.files {
		return t.tooManyFiles()
	}
	for _, entry := range archive.File {
		if err := addZipEntry(t, entry); err != nil {
			return err
		}
	}
	return nil
}

const (
	// maxZipDirectoryEntry bounds the bytes of one file in the central directory, on average.
	maxZipDirectoryEntry = 320
	// zipEntriesReadTwice is more than fit into the 66 KiB that are searched for the directory's end.
	zipEntriesReadTwice = 2000
	zipEntrySignature   = "PK\x01\x02"
)

// zipSource bounds what is read while a zip file is opened. It counts entries by their signatures,
// because archive/zip reads on past the number that the file declares.
type zipSource struct {
	*os.File
	t       *tree
	left    int64
	entries int // left
	opened  bool
}

func (s *zipSource) ReadAt(p []byte, offset int64) (int, error) {
	n, err := s.File.ReadAt(p, offset)
	if s.opened {
		return n, err
	}

	s.left -= int64(n)
	s.entries -= bytes.Count(p[:n], []byte(zipEntrySignature))
	if s.left < 0 || s.entries < 0 {
		return 0, s.t.tooManyFiles()
	}
	return n, err
}

// The systems whose zip files have Unix modes (APPNOTE 4.4.2).
const (
	zipUnix  = 3
	zipMacOS = 19
)

func addZipEntry(t *tree, entry *zip.File) error {
	name, mode := entry.Name, entry.Mode()
	system := entry.CreatorVersion >> 8
	hasModes := (system == zipUnix || system == zipMacOS) && mode.Perm() != 0
	if system != zipUnix && system != zipMacOS {
		name = strings.ReplaceAll(name, `\`, "/") // as Windows PowerShell writes them
	}

	switch {
	case strings.HasPrefix(path.Clean(name)+"/", "__MACOSX/"): // the Finder's metadata
		return nil
	case mode.IsDir() || strings.HasSuffix(name, "/"):
		return t.addDir(name)
	case mode.Type()&^fs.ModeSymlink != 0:
		return rejected(name, specialFile)
	case entry.Flags&1 != 0:
		return rejected(name, "is encrypted; build the zip file without a password")
	}

	content, err := entry.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		return rejected(name, "uses an unsupported compression method; use deflate")
	}
	if err != nil {
		return damaged(err)
	}
	defer func() { _ = content.Close() }()

	if mode.Type() == fs.ModeSymlink {
		target, err := io.ReadAll(io.LimitReader(content, maxPathBytes+1))
		if err != nil {
			return damaged(err)
		}
		return t.addSymlink(name, string(target))
	}

	if !hasModes { // nothing says which files are programs
		mode = 0o755
	}
	return t.addFile(name, mode.Perm(), entry.Modified, entry.UncompressedSize64, content)
}
