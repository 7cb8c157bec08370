package scheduling

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"text/template/parse"

	"nekoq/services/errs"
)

// A template fails if it reads a missing parameter or label, unless it only tests the value, as with "if" or "or".

// labels has a type of its own, so that an error can tell labels from parameters.
type labels map[string]string

// missingError is the error of a template that reads a parameter or label which the run lacks.
type missingError struct{ kind, name string }

// Error implements error.
func (e *missingError) Error() string {
	return fmt.Sprintf(`%s %q is not defined; add it to the job, or make it optional with "or", "if" or "with"`, e.kind, e.name)
}

// leniency says which inputs may be missing when a sample run is rendered for validation. It is 0 for a real run.
type leniency uint8

const (
	sampleOnly leniency = 1 << iota // a sample in which nothing may be missing
	mayLackParams
	mayLackLabels
)

// Need checks a lookup of name in from. It returns true if the lookup can proceed, "" if name is missing
// but optional, and otherwise a missingError. It is exported for package template.
func (r *rendering) Need(optional bool, from any, name string) (any, error) {
	var all map[string]string
	var kind string
	switch from := from.(type) {
	case map[string]string:
		all, kind, optional = from, "parameter", optional || r.run.lenient&mayLackParams != 0
	case labels:
		all, kind, optional = from, "label", optional || r.run.lenient&mayLackLabels != 0
	default:
		return true, nil
	}

	if _, ok := all[name]; ok {
		return true, nil
	}
	if optional {
		return "", nil
	}
	return nil, &missingError{kind, name[:min(len(name), 128)]}
}

// Index replaces the built-in function index, which silently accepts a missing key.
func (r *rendering) Index(optional bool, from, key any) (any, error) {
	item := reflect.ValueOf(from)
	at := reflect.ValueOf(key)
	switch kind := item.Kind(); {
	case kind == reflect.Map && at.Kind() == reflect.String:
		if found, err := r.Need(optional, from, at.String()); found != true {
			return found, err
		}
		return item.MapIndex(reflect.ValueOf(at.String())).Interface(), nil
	case kind == reflect.String, kind == reflect.Slice:
		if at.CanInt() && at.Int() >= 0 && at.Int() < int64(item.Len()) {
			return item.Index(int(at.Int())).Interface(), nil
		}
	}
	return nil, fmt.Errorf("index: a %T has no element %.40v", from, key)
}

// paramUse records which parameters the templates of a definition read.
type paramUse struct {
	names map[string]bool
	all   bool // any may be read: by a loop, a computed name or the whole map
}

// lookupGuard rewrites one template, so that it calls Need before it reads from a map.
type lookupGuard struct {
	*compiler
	tested   map[string]bool // variables that are used in a condition
	declared []*parse.PipeNode
}

func (c *compiler) guardLookups(root *parse.ListNode) {
	g := lookupGuard{compiler: c, tested: map[string]bool{}}
	g.rewriteList(root, true /* dotIsRun */)

	// A value that is assigned to a variable is optional if the variable is tested.
	for _, pipe := range slices.Backward(g.declared) {
		g.rewritePipe(pipe, g.tested[pipe.Decl[0].Ident[0]], true /* dotIsRun */)
	}
}

// rewriteList guards the lookups in a list of nodes. dotIsRun is false where "with" or "range" has rebound the dot.
func (g *lookupGuard) rewriteList(list *parse.ListNode, dotIsRun bool) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		switch n := node.(type) {
		case *parse.ActionNode:
			if len(n.Pipe.Decl) > 0 {
				g.declared = append(g.declared, n.Pipe)
			} else {
				g.rewritePipe(n.Pipe, false /* optional */, dotIsRun)
			}
		case *parse.IfNode:
			g.rewriteBranch(&n.BranchNode, dotIsRun, dotIsRun)
		case *parse.WithNode:
			g.rewriteBranch(&n.BranchNode, dotIsRun, false /* dotIsRunInside */)
		case *parse.RangeNode:
			g.rewriteBranch(&n.BranchNode, dotIsRun, false /* dotIsRunInside */)
		}
	}
}

func (g *lookupGuard) rewriteBranch(n *parse.BranchNode, dotIsRun, dotIsRunInside bool) {
	g.rewritePipe(n.Pipe, true /* optional */, dotIsRun)
	g.rewriteList(n.List, dotIsRunInside)
	g.rewriteList(n.ElseList, dotIsRun)
}

func (g *lookupGuard) rewritePipe(pipe *parse.PipeNode, optional, dotIsRun bool) {
	for at, cmd := range pipe.Cmds {
		function := ""
		if id, ok := cmd.Args[0].(*parse.IdentifierNode); ok {
			function = id.Ident
		}

		for i, arg := range cmd.Args {
			switch {
			case i == 0 && (at > 0 || len(cmd.Args) > 1): // the function or method being called
			case i == 1 && function == "index" && g.recordIndex(cmd.Args):
			default:
				tests := (function == "or" || function == "and") && (at > 0 || i < len(cmd.Args)-1)
				cmd.Args[i] = g.rewriteOperand(arg, optional || tests, dotIsRun)
			}
		}
		if chain, ok := cmd.Args[0].(*parse.ChainNode); ok && (at > 0 || len(cmd.Args) > 1) {
			g.rewriteOperand(chain, optional, dotIsRun)
		}
		if function == "index" {
			g.lookups++
			cmd.Args = slices.Replace(cmd.Args, 0, 1, parse.Node(methodNode(cmd.Pos, "Index")), boolNode(cmd.Pos, optional))
		}
	}
}

// recordIndex records the name in `index .Params "name"`, and reports whether the call has that form.
func (g *lookupGuard) recordIndex(args []parse.Node) bool {
	name, constant := args[len(args)-1].(*parse.StringNode)
	isPath := args[1].Type() == parse.NodeField || args[1].Type() == parse.NodeVariable
	if !constant || !isPath || strings.TrimPrefix(args[1].String(), "$") != ".Params" {
		return false
	}
	g.params.names[name.Text] = true
	return true
}

// rewriteOperand returns the guarded form of an operand: X.name becomes `(and ($.Need optional X "name") X.name)`.
func (g *lookupGuard) rewriteOperand(node parse.Node, optional, dotIsRun bool) parse.Node {
	var path []string
	var from parse.Node
	switch n := node.(type) {
	case *parse.PipeNode:
		g.rewritePipe(n, optional, dotIsRun)
	case *parse.ChainNode:
		n.Node = g.rewriteOperand(n.Node, optional, dotIsRun)
	case *parse.DotNode:
		g.params.all = g.params.all || dotIsRun
	case *parse.FieldNode:
		path, from = n.Ident, &parse.DotNode{NodeType: parse.NodeDot, Pos: n.Pos}
		if len(path) > 1 {
			from = &parse.FieldNode{NodeType: parse.NodeField, Pos: n.Pos, Ident: path[:len(path)-1]}
		}
	case *parse.VariableNode:
		g.tested[n.Ident[0]] = g.tested[n.Ident[0]] || (optional && len(n.Ident) == 1)
		g.params.all = g.params.all || n.String() == "$"
		path, from = n.Ident[1:], &parse.VariableNode{NodeType: parse.NodeVariable, Pos: n.Pos, Ident: n.Ident[:len(n.Ident)-1]}
	}
	if len(path) == 0 {
		return node
	}

	name := path[len(path)-1]
	switch {
	case len(path) > 1 && path[len(path)-2] == "Params":
		g.params.names[name] = true
	case name == "Params":
		g.params.all = true
	}
	if _, isRunField := reflect.TypeFor[templateVars]().FieldByName(name); isRunField && len(path) == 1 {
		return node
	}

	g.lookups++
	pos := node.Position()
	need := pipeNode(pos, methodNode(pos, "Need"), boolNode(pos, optional), from, &parse.StringNode{
		NodeType: parse.NodeString,
		Pos:      pos,
		Quoted:   `"` + name + `"`,
		Text:     name,
	})
	return pipeNode(pos, parse.NewIdentifier("and").SetPos(pos), need, node)
}

func methodNode(pos parse.Pos, name string) *parse.VariableNode {
	return &parse.VariableNode{NodeType: parse.NodeVariable, Pos: pos, Ident: []string{"$", name}}
}

func boolNode(pos parse.Pos, value bool) parse.Node {
	return &parse.BoolNode{NodeType: parse.NodeBool, Pos: pos, True: value}
}

func commandNode(pos parse.Pos, args ...parse.Node) *parse.CommandNode {
	return &parse.CommandNode{NodeType: parse.NodeCommand, Pos: pos, Args: args}
}

func pipeNode(pos parse.Pos, args ...parse.Node) *parse.PipeNode {
	return &parse.PipeNode{NodeType: parse.NodePipe, Pos: pos, Cmds: []*parse.CommandNode{commandNode(pos, args...)}}
}

// checkParamNames rejects a parameter of a run that the job neither declares nor reads.
func (d *definition) checkParamNames(params map[string]string) error {
	if d.invalid != nil || d.takesAnyParam() {
		return nil
	}

	names := sortedUnique(slices.AppendSeq(slices.Collect(maps.Keys(d.spec.Params)), maps.Keys(d.texts.params.names)))
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if !slices.Contains(names, name) {
			list := cmp.Or(strings.Join(names[:min(len(names), 64)], ", "), "none")
			return errs.New(errs.InvalidArgument,
				"params.%s: the job has no such parameter (it has: %s); correct the name, or add it to the job's params", name, list).
				With(errs.Detail{Field: "params." + name, Value: name, Limit: list})
		}
	}
	return nil
}

// takesAnyParam reports whether a job passes on parameters whose names it can't know: to a worker, or as the
// default body if no template reads one by name.
func (d *definition) takesAnyParam() bool {
	switch t, use := &d.spec.Target, &d.texts.params; {
	case use.all || t.Worker != nil:
		return true
	case len(use.names) > 0 || d.texts.body != nil:
		return false
	case t.HTTP != nil:
		return t.HTTP.Method != http.MethodGet && t.HTTP.Method != http.MethodHead
	case t.Hosts != nil:
		return t.Hosts.Type != ""
	default:
		return t.Message != nil
	}
}
