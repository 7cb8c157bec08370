package manual

import (
	"encoding/json"
	"io/fs"
	"strings"

	"github.com/yuin/goldmark/ast"
)

// section is a result of the search: the text from one heading to the next. manual/search-index.js ranks them.
type section struct {
	Link    string `json:"link"`
	Page    string `json:"page"`
	Heading string `json:"heading"`
	Text    string `json:"text"`
	Code    string `json:"code"`
}

// searchSections returns the sections of all pages but the index, as JSON.
func (s Site) searchSections() ([]byte, error) {
	sources, err := fs.Glob(s.Docs, "*/*.md")
	if err != nil {
		return nil, err
	}

	var sections []section
	for _, source := range sources {
		d, err := s.parse(source)
		if err != nil {
			return nil, err
		}
		sections = append(sections, d.sections()...)
	}
	return json.Marshal(sections)
}

func (d *document) sections() []section {
	sections := []section{{Link: NameOf(d.path), Page: d.title, Heading: d.title}}
	for block := d.root.FirstChild(); block != nil; block = block.NextSibling() {
		last := &sections[len(sections)-1]
		switch block := block.(type) {
		case *ast.Heading:
			if block.Level > 1 {
				anchor, _ := block.AttributeString("id")
				sections = append(sections, section{Link: NameOf(d.path) + "#" + anchor.(string), Page: d.title, Heading: d.textOf(block)})
			}
		case *ast.FencedCodeBlock:
			last.Code = strings.TrimSpace(last.Code + " " + d.textOf(block))
		default:
			last.Text = strings.TrimSpace(last.Text + " " + d.textOf(block))
		}
	}
	return sections
}
