package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The check goes by the usual names, so it catches a copy that is made out of habit, but not every one.
func TestSleepsAndBackoffsAreNotCopied(t *testing.T) {
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		// sleep.On builds on clock.Sleep, and longpoll implements a context's deadline on an injected clock.
		if isTestOnly(pkg) || pkg == "services/clock" || pkg == "internal/longpoll" {
			continue
		}

		for _, name := range p.GoFiles {
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			require.NoError(t, err)

			for _, at := range sleepsAndBackoffs(file) {
				t.Errorf("%s/%s:%d has its own sleep or backoff: use internal/sleep or internal/backoff, "+
					"which handle cancellation and overflow in one place", pkg, name, fset.Position(at).Line)
			}
		}
	}
}

var (
	timerChannel = regexp.MustCompile(`^<-time\.After\(|\.NewTimer\(|^<-timer\.C\b`)
	doneChannel  = regexp.MustCompile(`ctx\.Done\(\)$`)
	delayName    = regexp.MustCompile(`(?i)(pause|delay|backoff|retry)$`)
)

func sleepsAndBackoffs(file *ast.File) (at []token.Pos) {
	for node := range ast.Preorder(file) {
		if isCancellableSleep(node) || doublesDelay(node) {
			at = append(at, node.Pos())
		}
	}
	return at
}

// isCancellableSleep reports whether node selects on a timer and a context, and on nothing else.
func isCancellableSleep(node ast.Node) bool {
	s, ok := node.(*ast.SelectStmt)
	if !ok || len(s.Body.List) != 2 {
		return false
	}

	var receives []string
	for _, clause := range s.Body.List {
		if receive, ok := clause.(*ast.CommClause).Comm.(*ast.ExprStmt); ok {
			receives = append(receives, types.ExprString(receive.X))
		}
	}
	return slices.ContainsFunc(receives, timerChannel.MatchString) && slices.ContainsFunc(receives, doneChannel.MatchString)
}

// doublesDelay reports whether node assigns a multiple of a delay to that delay.
func doublesDelay(node ast.Node) bool {
	s, ok := node.(*ast.AssignStmt)
	if !ok || len(s.Lhs) != len(s.Rhs) {
		return false
	}

	for i, target := range s.Lhs {
		name := types.ExprString(target)
		if delayName.MatchString(name) && (s.Tok == token.MUL_ASSIGN || strings.Contains(types.ExprString(s.Rhs[i]), "2 * "+name)) {
			return true
		}
	}
	return false
}

func TestSleepAndBackoffCheckCatches(t *testing.T) {
	for body, want := range map[string]int{
		`select { case <-time.After(d): case <-ctx.Done(): }`:          1,
		`select { case <-s.ctx.Done(): case <-timer.C(): }`:            1,
		`select { case <-ctx.Done(): case <-timer.C: case <-wakeUp: }`: 0,
		`select { case <-result: case <-time.After(d): }`:              0,

		`n, s.pause = n+1, min(2*s.pause, limit)`: 1,
		`delay *= 2`:                1,
		`size = min(2*size, limit)`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\nfunc f() {\n"+body+"\n}\n", 0)
		require.NoError(t, err)
		require.Len(t, sleepsAndBackoffs(file), want, body)
	}
}
