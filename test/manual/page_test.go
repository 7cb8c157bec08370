package manual

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	root      = "../.."
	indexPage = "docs/README.md"
)

var generatedPages = []string{"settings", "cli", "errors", "permissions", "manifest-reference"}

type page struct {
	path   string // relative to the repository
	prose  []line // the lines outside fenced blocks
	blocks []block
}

type line struct {
	number int
	text   string
}

type block struct {
	language string
	option   string // the word after the language
	lines    []line
}

func (b block) text() (text string) {
	for _, l := range b.lines {
		text += l.text + "\n"
	}
	return text
}

func (b block) runs() bool {
	return b.language == "console" || (slices.Contains(languages, b.language) && b.option != "norun")
}

func (p page) name() string { return strings.TrimSuffix(filepath.Base(p.path), ".md") }

// id tells a guide from its reference page, which has the same name.
func (p page) id() string {
	if strings.HasPrefix(p.path, "docs/reference/") {
		return p.name() + "-reference"
	}
	return p.name()
}

func (p page) generated() bool { return slices.Contains(generatedPages, p.name()) }

// readManual returns the README and all pages of docs/.
func readManual(t *testing.T) []page {
	paths, err := fs.Glob(os.DirFS(root), "docs/*/*.md")
	require.NoError(t, err)
	require.NotEmpty(t, paths)

	var pages []page
	for _, path := range append([]string{"README.md", indexPage}, paths...) {
		pages = append(pages, readPage(t, path))
	}
	return pages
}

func readPage(t *testing.T, path string) page {
	text, err := os.ReadFile(filepath.Join(root, path))
	require.NoError(t, err)
	return parsePage(path, string(text))
}

func parsePage(path, text string) page {
	p := page{path: path}

	var open *block
	var indent string // of the open block, which may be in a list item
	for i, text := range strings.Split(text, "\n") {
		before, info, isFence := strings.Cut(text, "```")
		isFence = isFence && strings.TrimSpace(before) == ""

		switch {
		case isFence && open == nil:
			language, option, _ := strings.Cut(info, " ")
			open, indent = &block{language: language, option: option}, before
		case isFence:
			p.blocks, open = append(p.blocks, *open), nil
		case open != nil:
			open.lines = append(open.lines, line{i + 1, strings.TrimPrefix(text, indent)})
		default:
			p.prose = append(p.prose, line{i + 1, text})
		}
	}
	return p
}
