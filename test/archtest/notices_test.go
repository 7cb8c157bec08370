package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	noticeLiteral = regexp.MustCompile(`(?s)(console|api)\.Notice\{.*Severity`)
	noticeCode    = regexp.MustCompile(`(?:Code: |\.Code\b[^=\n]*= |\.rule\(|(?:[cC]ode|\talert)\w* += )"([a-z_]+)"`)
	portalCodes   = regexp.MustCompile(`server says: (.*)`)
	portalPage    = regexp.MustCompile(`(?:"/portal/|console\.Link\(")([a-z]+)`)
	quotedCommand = regexp.MustCompile(`"[^"\n]*?\bnekoq ([^"\n]*)`)

	// onlyInTheCLI matches the commands for which the portal has no control.
	onlyInTheCLI = regexp.MustCompile(`^(cluster secure|cluster ca rotate|kv compact|migrate)\b`)
	// onlyOne matches the texts about something that exists once, and so has no name.
	onlyOne = regexp.MustCompile(`^"(The cluster|The key-value store|Authentication|Anyone) `)
)

// Everything that needs attention has a sentence that names its object, a remedy, a page, a runbook and a translation.
func TestNoticesLeadToTheirFix(t *testing.T) {
	read := func(path ...string) string {
		data, err := os.ReadFile(filepath.Join(path...))
		require.NoError(t, err)
		return string(data)
	}
	pages, translations := read(root, "portal/ui/places.js"), read(root, "portal/texts/zh/overview.json")

	runbooks := read(root, "server/system/runbooks.go")

	codes := map[string]bool{}
	for _, p := range listAll(t) {
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			source := read(path)
			if !strings.Contains(source, ".Notice{") || !noticeLiteral.MatchString(source) {
				continue
			}

			checkNoticeFields(t, path)
			for _, code := range noticeCode.FindAllStringSubmatch(source, -1) {
				codes[code[1]] = true
				assert.True(t, strings.Contains(translations, `"`+code[1]+`":`), "list and translate %s: see portal/pages/overview-attention.js", code[1])
			}
			for _, page := range portalPage.FindAllStringSubmatch(source, -1) {
				assert.True(t, strings.Contains(pages, "path: '"+page[1]+"'"), "%s: the portal has no page %s", path, page[1])
			}
			for _, command := range quotedCommand.FindAllStringSubmatch(source, -1) {
				assert.Regexp(t, onlyInTheCLI, command[1], "%s: link to the portal's control instead of naming a command", path)
			}
		}
	}
	require.Greater(t, len(codes), 50, "the test no longer finds the notices")

	// The portal's list also has the codes that are declared apart from their notices.
	for _, list := range portalCodes.FindAllStringSubmatch(read(root, "portal/pages/overview-attention.js"), -1) {
		for code := range strings.SplitSeq(list[1], ", ") {
			codes[code] = true
		}
	}
	for code := range codes {
		assert.True(t, strings.Contains(runbooks, `"`+code+`"`), "add %s to runbooks in server/system", code)
	}
}

// checkNoticeFields checks each function that builds a notice, which it recognises by the field Severity in a literal.
func checkNoticeFields(t *testing.T, path string) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	require.NoError(t, err)

	for _, decl := range file.Decls {
		at, builds, values := fset.Position(decl.Pos()), false, map[string][]ast.Expr{}
		for node := range ast.Preorder(decl) {
			switch n := node.(type) {
			case *ast.KeyValueExpr:
				if key, ok := n.Key.(*ast.Ident); ok {
					values[key.Name] = append(values[key.Name], n.Value)
					builds = builds || key.Name == "Severity"
				}
			case *ast.AssignStmt:
				for i, value := range n.Rhs {
					_, field := selected(n.Lhs[i])
					if n.Tok == token.ASSIGN {
						values[field] = append(values[field], value)
					}
				}
			}
		}
		if !builds {
			continue
		}

		for _, field := range []string{"Text", "Remedy", "Link"} {
			assert.NotEmpty(t, values[field], "%s: the notice has no %s", at, field)
		}
		for _, text := range values["Text"] {
			if constant, ok := text.(*ast.BasicLit); ok {
				assert.Regexp(t, onlyOne, constant.Value, "%s: the text is shown without the subject, so it must name its object", at)
			}
		}
	}
}
