package manual

import (
	"fmt"
	"html/template"
	"io/fs"
	"iter"
	"path"
	"strings"
	"unicode"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"
)

// document is a parsed Markdown file.
type document struct {
	path     string // relative to docs/
	source   []byte
	root     ast.Node
	title    string
	headings []link // of the second level
}

// link is an entry of the sidebar.
type link struct {
	Text, Target string
	Nested       bool
}

// newMarkdown returns a converter for GitHub's Markdown with tables. It leaves out raw HTML, and aligns
// columns without the inline styles that the content security policy forbids.
func newMarkdown() goldmark.Markdown {
	return goldmark.New(goldmark.WithExtensions(extension.NewTable(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))))
}

func (s Site) parse(name string) (*document, error) {
	source, err := fs.ReadFile(s.Docs, name)
	if err != nil {
		return nil, err
	}
	d := &document{path: name, source: source, root: newMarkdown().Parser().Parse(text.NewReader(source))}

	anchors := map[string]int{}
	for heading := range all[*ast.Heading](d.root) {
		title := d.textOf(heading)
		anchor := anchorOf(title)
		if anchors[anchor]++; anchors[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, anchors[anchor]-1)
		}
		heading.SetAttributeString("id", anchor)

		switch heading.Level {
		case 1:
			d.title = title
		case 2:
			d.headings = append(d.headings, link{Text: title, Target: "#" + anchor})
		}
	}
	return d, nil
}

// anchorOf derives an anchor as GitHub and GitLab do, so that the same links work there and here.
func anchorOf(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsNumber(r):
			return unicode.ToLower(r)
		default:
			return -1
		}
	}, heading)
}

// html renders the document. It changes its links, so call it only once.
func (d *document) html() (template.HTML, error) {
	var outside []*ast.Link
	for l := range all[*ast.Link](d.root) {
		file, anchor, hasAnchor := strings.Cut(string(l.Destination), "#")
		if file == "" || strings.Contains(file, ":") {
			continue
		}
		target := path.Join(path.Dir(d.path), file)
		if !fs.ValidPath(target) {
			outside = append(outside, l)
			continue
		}

		destination := d.toRoot() + NameOf(target)
		if hasAnchor {
			destination += "#" + anchor
		}
		l.Destination = []byte(destination)
	}
	for _, l := range outside {
		d.replaceWithPath(l)
	}

	var out strings.Builder
	err := newMarkdown().Renderer().Render(&out, d.source, d.root)
	return template.HTML(out.String()), err
}

// toRoot returns the relative path from the document to the top of the site.
func (d *document) toRoot() string { return strings.Repeat("../", strings.Count(d.path, "/")) }

// replaceWithPath replaces a link to the source tree, which the site lacks, with its text and the file's path.
func (d *document) replaceWithPath(l *ast.Link) {
	file, _, _ := strings.Cut(string(l.Destination), "#")
	file = path.Join("docs", path.Dir(d.path), file)

	parent := l.Parent()
	note := " (" + file + " in the source)"
	if d.textOf(l) == file {
		note = ""
	}
	for l.HasChildren() {
		parent.InsertBefore(parent, l, l.FirstChild())
	}
	parent.ReplaceChild(parent, l, ast.NewString([]byte(note)))
}

// textOf returns the text that a reader sees in a node, with single spaces.
func (d *document) textOf(node ast.Node) string {
	var out strings.Builder
	for n := range all[ast.Node](node) {
		if n.Type() == ast.TypeBlock {
			out.WriteByte(' ')
		}
		switch n := n.(type) {
		case *ast.Text:
			if n.IsRaw() {
				out.Write(n.Value(d.source))
			} else {
				out.Write(util.UnescapePunctuations(n.Value(d.source)))
			}
			if n.SoftLineBreak() || n.HardLineBreak() {
				out.WriteByte(' ')
			}
		case *ast.AutoLink:
			out.Write(n.Label(d.source))
		case *ast.FencedCodeBlock:
			out.Write(n.Lines().Value(d.source))
		}
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// all yields a node and its descendants in document order, if they have the type T.
func all[T ast.Node](root ast.Node) iter.Seq[T] {
	return func(yield func(T) bool) {
		_ = ast.Walk(root, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // the function returns no error
			if node, ok := n.(T); ok && entering && !yield(node) {
				return ast.WalkStop, nil
			}
			return ast.WalkContinue, nil
		})
	}
}
