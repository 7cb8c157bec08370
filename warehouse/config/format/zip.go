package format

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"nekoq/warehouse/config/api"
)

// ZipFiles returns the files of an archive of items, whichever program packed it. It changes their
// names to relative UTF-8 paths with slashes.
func ZipFiles(z *zip.Reader) (files []*zip.File, err error) {
	const encrypted = 1 // bit in zip.File.Flags
	for _, f := range z.File {
		name := strings.ReplaceAll(f.Name, `\`, "/")
		if !utf8.ValidString(name) { // fall back to the zip format's original encoding, code page 437
			name, _ = charmap.CodePage437.NewDecoder().String(name)
		}
		if f.Mode().IsDir() || strings.HasSuffix(name, "/") {
			continue
		}
		f.Name = strings.Join(slices.DeleteFunc(strings.Split(name, "/"), func(s string) bool { return s == "" || s == "." }), "/")

		switch {
		case api.NoItem(f.Name):
		case f.Mode()&fs.ModeSymlink != 0:
			return nil, fmt.Errorf("%s is a symbolic link; add the file that it points to instead", f.Name)
		case f.Flags&encrypted != 0:
			return nil, fmt.Errorf("%s is encrypted; create the archive without a password", f.Name)
		default:
			files = append(files, f)
		}
	}

	unwrapExport(files)
	return files, nil
}

// unwrapExport strips the top directory from the names if it contains a whole export, as when a file
// manager has zipped that directory.
func unwrapExport(files []*zip.File) {
	var top string
	hasManifest, hasItem := false, false
	for i, f := range files {
		first, rest, _ := strings.Cut(f.Name, "/")
		if i > 0 && first != top {
			return
		}
		top, hasManifest, hasItem = first, hasManifest || rest == api.ManifestName, hasItem || strings.Count(rest, "/") >= 2
	}

	if hasManifest && hasItem {
		for _, f := range files {
			f.Name = strings.TrimPrefix(f.Name, top+"/")
		}
	}
}

// IsLitter reports whether a file is metadata of a file manager or Git. Its name may also be a valid key,
// so callers treat it as an item if a manifest lists it.
func IsLitter(name string) bool {
	base := strings.ToLower(path.Base(name))
	return slices.Contains([]string{"thumbs.db", "ehthumbs.db", "desktop.ini", ".gitkeep"}, base) || strings.HasPrefix(base, "._") ||
		strings.Contains("/"+name, "/.git/") || strings.Contains("/"+name, "/__MACOSX/")
}
