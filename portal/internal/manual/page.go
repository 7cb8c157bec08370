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

// page is what the layout shows around the sidebar.
type page struct {
	Name, Title string
	Root        string // the path from the page to the top of the site
	Headings    []link
	Body        template.HTML
}

func (s Site) renderPage(source string) ([]byte, error) {
	d, err := s.parse(source)
	if err != nil {
		return nil, err
	}
	body, err := d.html()
	if err != nil {
		return nil, err
	}
	return s.layOut(page{Name: NameOf(source), Title: d.title, Root: d.toRoot(), Headings: d.headings, Body: body})
}

// NotFoundPage returns the page for an address that the site lacks. Such an address can have any depth, so the
// links begin with root, the absolute path of the site.
func (s Site) NotFoundPage(root string) ([]byte, error) {
	const title = "Page not found"
	body := `<h1>` + title + `</h1>
<p>The manual has no page at this address. Use the search, or begin at the <a href="` + root + IndexFile + `">index</a>.</p>`
	return s.layOut(page{Title: title, Root: root, Body: template.HTML(body)})
}

func (s Site) layOut(p page) ([]byte, error) {
	chapters, err := s.chapters()
	if err != nil {
		return nil, err
	}
	frame, err := template.New("page").Parse(layout)
	if err != nil {
		return nil, err
	}

	var out bytes.Buffer
	err = frame.Execute(&out, struct {
		page
		Chapters []chapter
	}{p, chapters})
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
