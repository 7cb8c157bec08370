// Package manual turns the Markdown files of docs/ into a web site. The server renders each file on its first
// request, and `make site` writes them all. Links are relative, so the site works below any path.
package manual

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

const (
	// IndexFile is the site's start page.
	IndexFile = "index.html"
	// indexSource is the name under which Git hosts show that page for the directory.
	indexSource = "README.md"

	searchFile = "search.json"
	assetDir   = "assets"
)

// assetPatterns match the files of the portal that the site needs.
var assetPatterns = []string{
	"manual/*", "ui/theme.css", "ui/mark.svg", "fonts/*.woff2", "lib/highlight.js", "lib/minisearch.js", "lib/LICENSES.txt",
}

// Site is the manual as web pages. It holds no state.
type Site struct {
	Docs   fs.FS // the directory docs
	Portal fs.FS // the directory portal
}

// Names returns the paths of all files of the site.
func (s Site) Names() ([]string, error) {
	sources, err := globAll(s.Docs, indexSource, "*/*.md", "pictures/*", "*.json")
	if err != nil {
		return nil, err
	}
	assets, err := globAll(s.Portal, assetPatterns...)
	if err != nil {
		return nil, err
	}

	names := []string{searchFile}
	for _, source := range sources {
		names = append(names, NameOf(source))
	}
	for _, asset := range assets {
		names = append(names, path.Join(assetDir, asset))
	}
	return names, nil
}

// ReadFile returns a file of the site. The error for an unknown name is fs.ErrNotExist.
func (s Site) ReadFile(name string) ([]byte, error) {
	names, err := s.Names()
	if err != nil {
		return nil, err
	}

	asset, isAsset := strings.CutPrefix(name, assetDir+"/")
	switch {
	case !slices.Contains(names, name):
		return nil, &fs.PathError{Op: "read", Path: name, Err: fs.ErrNotExist}
	case isAsset:
		return fs.ReadFile(s.Portal, asset)
	case name == searchFile:
		return s.searchSections()
	case path.Ext(name) == ".html":
		return s.renderPage(sourceOf(name))
	default:
		return fs.ReadFile(s.Docs, name)
	}
}

// NameOf returns the site's name for a file of docs/, such as build/jobs.html for build/jobs.md.
func NameOf(source string) string {
	if source == indexSource {
		return IndexFile
	}
	if page, ok := strings.CutSuffix(source, ".md"); ok {
		return page + ".html"
	}
	return source
}

func sourceOf(page string) string {
	if page == IndexFile {
		return indexSource
	}
	return strings.TrimSuffix(page, ".html") + ".md"
}

func globAll(fsys fs.FS, patterns ...string) (names []string, err error) {
	for _, pattern := range patterns {
		matches, err := fs.Glob(fsys, pattern)
		if err != nil {
			return nil, err
		}
		names = append(names, matches...)
	}
	return names, nil
}
