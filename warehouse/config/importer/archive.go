// Package importer reads a directory or zip file of configuration items and imports it, in several
// parts if it is too large for one request.
//
// The package holds no state. The command line imports it.
package importer

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"nekoq/services/dirtree"
	"nekoq/services/memory"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
)

// One request takes an archive of up to maxArchiveBytes that unpacks to at most maxContentBytes. A larger
// import is split into parts with partBytes of contents each.
const (
	maxArchiveBytes = 12 << 20
	maxContentBytes = 14 << 20
	partBytes       = 8 << 20
)

// maxImportBytes limits the total size of an import, whose files are all held in memory.
var maxImportBytes = sync.OnceValue(func() int {
	if usable := memory.Detect().Usable(); usable > 0 {
		return int(min(usable/4, 1<<30))
	}
	return 1 << 30
})

// Read reads a zip file or a directory, and returns one zip archive for each request that is needed to import it.
func Read(path string) ([][]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	var files []api.File
	var whole []byte
	if info.IsDir() {
		if files, err = readDirectory(path); err == nil {
			whole, err = Zip(files)
		}
	} else if whole, err = format.ReadFile(path, maxImportBytes()); err == nil {
		files, err = unzip(whole)
	}
	if err != nil {
		return nil, err
	}

	size := 0
	for _, f := range files {
		size += len(f.Bytes)
	}
	if len(files) <= api.MaxIntake && len(whole) <= maxArchiveBytes && size <= maxContentBytes {
		return [][]byte{whole}, nil
	}
	return Split(withoutLitter(files), api.MaxIntake, partBytes)
}

// readDirectory reads all files below path. It skips file managers' metadata and names that begin with a
// dot, such as .git and the ..data of a Kubernetes volume, unless the manifest lists them.
func readDirectory(path string) (files []api.File, err error) {
	manifest, _ := format.ReadFile(filepath.Join(path, api.ManifestName), maxImportBytes()) // read again below, which reports errors
	exported := map[string]bool{}
	for item := range manifestItems(manifest) {
		exported[item.Group], exported[item.Key] = true, true
	}
	found, err := dirtree.Files(path, func(name string) bool {
		return (strings.HasPrefix(name, ".") || format.IsLitter(name)) && !exported[name]
	})
	if err != nil {
		return nil, err
	}

	remaining := maxImportBytes()
	for _, f := range found {
		if !f.Regular {
			return nil, fmt.Errorf("%s is not a regular file", f.Path)
		}
		b, err := format.ReadFile(f.Path, remaining)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Path, err)
		}
		files, remaining = append(files, api.File{Name: f.Name, Bytes: b}), remaining-len(b)
	}
	return files, nil
}

// manifestItems returns the items that a manifest lists. It ignores errors, because the server rejects an
// invalid manifest.
func manifestItems(manifest []byte) map[api.Address]bool {
	var m api.Manifest
	_ = decodeManifest(manifest, &m)
	items := map[api.Address]bool{}
	for i := range m.Items {
		items[m.Items[i].Address] = true
	}
	return items
}

func decodeManifest(b []byte, m *api.Manifest) error {
	b, err := api.PlainText(b)
	if err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	return dec.Decode(m)
}

// withoutLitter drops the files that the server would skip, so that no part consists only of such files.
func withoutLitter(files []api.File) []api.File {
	listed := map[string]bool{}
	if i := slices.IndexFunc(files, func(f api.File) bool { return f.Name == api.ManifestName }); i >= 0 {
		for item := range manifestItems(files[i].Bytes) {
			listed[item.Path()] = true
		}
	}
	return slices.DeleteFunc(files, func(f api.File) bool { return format.IsLitter(f.Name) && !listed[api.ItemOfFile(f.Name)] })
}

func unzip(archive []byte) (files []api.File, err error) {
	z, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return nil, err
	}
	entries, err := format.ZipFiles(z)
	if err != nil {
		return nil, err
	}

	// Package zip fails on a file that is longer than it declares.
	remaining := uint64(maxImportBytes())
	for _, f := range entries {
		if f.UncompressedSize64 > remaining {
			return nil, fmt.Errorf("the unpacked size exceeds the limit of %d bytes; import it in parts", maxImportBytes())
		}
		remaining -= f.UncompressedSize64
	}

	for _, f := range entries {
		r, err := f.Open()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		files = append(files, api.File{Name: f.Name, Bytes: b})
	}
	return files, nil
}

// Zip packs files into one archive.
func Zip(files []api.File) ([]byte, error) {
	var buf bytes.Buffer
	z := zip.NewWriter(&buf)
	for _, entry := range files {
		f, err := z.Create(entry.Name)
		if err != nil {
			return nil, err
		}
		if _, err := f.Write(entry.Bytes); err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return buf.Bytes(), err
}

// itemFiles holds the files and manifest entries of one item.
type itemFiles struct {
	files    []api.File
	metadata []api.Archived
	size     int
}

// Split packs files into archives of at most maxItems items and maxBytes bytes of contents. The files of
// an item stay together, even if they exceed maxBytes.
func Split(files []api.File, maxItems, maxBytes int) (out [][]byte, err error) {
	items := map[string]*itemFiles{}
	var order []*itemFiles
	var revision uint64
	itemFor := func(path string) *itemFiles {
		if items[path] == nil {
			items[path] = &itemFiles{}
			order = append(order, items[path])
		}
		return items[path]
	}
	for _, f := range files {
		if f.Name != api.ManifestName {
			entry := itemFor(api.ItemOfFile(f.Name))
			entry.files, entry.size = append(entry.files, f), entry.size+len(f.Bytes)
			continue
		}
		var m api.Manifest
		if err := decodeManifest(f.Bytes, &m); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
		revision = m.Revision
		for _, metadata := range m.Items {
			entry := itemFor(metadata.Path())
			entry.metadata = append(entry.metadata, metadata)
		}
	}

	for len(order) > 0 {
		n, size := 0, 0
		var part []api.File
		m := api.Manifest{Revision: revision, Items: []api.Archived{}}
		for ; n < len(order) && n < maxItems && (n == 0 || size+order[n].size <= maxBytes); n++ {
			part, m.Items, size = append(part, order[n].files...), append(m.Items, order[n].metadata...), size+order[n].size
		}
		metadata, err := json.Marshal(m)
		if err != nil {
			return nil, err
		}
		archive, err := Zip(append(part, api.File{Name: api.ManifestName, Bytes: metadata}))
		if err != nil {
			return nil, err
		}
		out, order = append(out, archive), order[n:]
	}
	return out, nil
}
