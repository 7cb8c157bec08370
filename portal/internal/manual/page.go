package manual

import (
	"bytes"
	_ "embed"
	"html/template"
	"slices"

	"github.com/yuin/goldmark/ast"
)

//go:embed page.html
var layout string

// chapter is a group of the sidebar.
type chapter struct {
	Title string
	Pages []link
}

// Has reports whether the chapter lists a page.
func (c chapter) Has(page string) bool {
	return slices.ContainsFunc(c.Pages, func(l link) bool { return l.Target == page })
}

func (s Site) renderPage(source string) ([]byte, error) {
	chapters, err := s.chapters()
	if err != nil {
		return nil, err
	}
	d, err := s.parse(source)
	if err != nil {
		return nil, err
	}
	body, err := d.html()
	if err != nil {
		return nil, err
	}

	page, err := template.New("page").Parse(layout)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = page.Execute(&out, struct {
		Name, Root, Title string
		Chapters          []chapter
		Headings          []link
		Body              template.HTML
	}{NameOf(source), d.toRoot(), d.title, chapters, d.headings, body})
	return out.Bytes(), err
}

// chapters reads the sidebar from the index. Each heading of the second level there begins a chapter, and each
// list item that begins with a link names one of its pages.
func (s Site) chapters() (chapters []chapter, err error) {
	index, err := s.parse(indexSource)
	if err != nil {
		return nil, err
	}

	for node := range all[ast.Node](index.root) {
		switch node := node.(type) {
		case *ast.Heading:
			if node.Level == 2 {
				chapters = append(chapters, chapter{Title: index.textOf(node)})
			}
		case *ast.ListItem:
			if l := firstLink(node); l != nil && len(chapters) > 0 {
				_, nested := node.Parent().Parent().(*ast.ListItem)
				last := &chapters[len(chapters)-1]
				last.Pages = append(last.Pages, link{index.textOf(l), NameOf(string(l.Destination)), nested})
			}
		}
	}
	return chapters, nil
}

// firstLink returns the link with which a list item begins, or nil.
func firstLink(item *ast.ListItem) *ast.Link {
	if !item.HasChildren() {
		return nil
	}
	l, _ := item.FirstChild().FirstChild().(*ast.Link)
	return l
}
