package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/ssa"
	"golang.org/x/tools/go/ssa/ssautil"
)

// basicWrite matches the full names of the functions that change something: the replicated state, the
// Raft membership, ephemeral instances, NATS and JetStream, or a file, which is complete when it is renamed.
var basicWrite = regexp.MustCompile(`nekoq/.*\)\.Propose$|/peer\.Changer\)\.(Add|Promote|Remove)|/registry\.Registry\)\.(Register|Deregister)$|/mq\.Network\)\.Send$|` +
	`/jetstream\.\w+\)\.((Create|Update|CreateOrUpdate|Delete)Stream|Publish(Msg)?(Async)?$|Purge)|^os\.(Rename|WriteFile)$`)

// FindSecondWrites returns the functions that can write again after a write has succeeded, each with
// the positions of two such calls. Only functions that can report a failure count, which leaves out
// background loops. A closure counts as the function that contains it. The writes of the
// functions named in ignored do not count. A function that is passed as an argument counts as one write,
// however often it is called.
func FindSecondWrites(pkgs []*packages.Package, ignored ...string) map[string][2]token.Position {
	w := newWriteAnalysis(pkgs)
	w.functions = slices.DeleteFunc(w.functions, func(f *ssa.Function) bool { return slices.Contains(ignored, declaredName(f)) })
	for known := -1; known != len(w.known); {
		known = len(w.known)
		for _, f := range w.functions {
			w.propagate(f)
		}
	}

	found := map[string][2]token.Position{}
	for _, f := range w.functions {
		if !canFail(f) {
			continue
		}
		if first, second := w.findPair(f); second != nil {
			found[declaredName(f)] = [2]token.Position{f.Prog.Fset.Position(first.Pos()), f.Prog.Fset.Position(second.Pos())}
		}
	}
	return found
}

// writeAnalysis determines which calls can write.
type writeAnalysis struct {
	functions  []*ssa.Function
	operations map[types.Object]bool // declarations with the effect Write or Repeat
	known      map[any]bool          // functions that write, and struct fields that hold one
	basic      map[*types.Func]bool  // results of basicWrite, which every round needs for every call
	methods    map[string][]*ssa.Function
	closures   map[*ssa.Package][]*ssa.Function
}

func newWriteAnalysis(pkgs []*packages.Package) *writeAnalysis {
	w := &writeAnalysis{
		operations: map[types.Object]bool{}, known: map[any]bool{}, basic: map[*types.Func]bool{},
		methods: map[string][]*ssa.Function{}, closures: map[*ssa.Package][]*ssa.Function{},
	}
	program, built := ssautil.Packages(pkgs, 0)
	program.Build()

	for i, p := range pkgs {
		w.add(built[i].Func("init"))
		for _, object := range p.TypesInfo.Defs {
			if f, ok := object.(*types.Func); ok {
				w.add(program.FuncValue(f))
			}
		}
		w.addOperations(p)
	}
	return w
}

func (w *writeAnalysis) add(f *ssa.Function) {
	if f == nil {
		return
	}
	w.functions = append(w.functions, f)
	if f.Signature.Recv() != nil {
		w.methods[f.Name()] = append(w.methods[f.Name()], f)
	}
	for _, closure := range f.AnonFuncs {
		w.closures[f.Pkg] = append(w.closures[f.Pkg], closure)
		w.add(closure)
	}
}

// addOperations finds the variables that declare a writing operation, directly or through a function.
func (w *writeAnalysis) addOperations(p *packages.Package) {
	if p.Name != "api" {
		return
	}
	declaresWrite := func(root ast.Node) bool {
		for n := range ast.Preorder(root) {
			id, _ := n.(*ast.Ident)
			if o := p.TypesInfo.Uses[id]; o != nil &&
				(w.operations[o] || (isNamed(o.Type(), "Effect") && (o.Name() == "Write" || o.Name() == "Repeat"))) {
				return true
			}
		}
		return false
	}

	for _, file := range p.Syntax {
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && declaresWrite(f) {
				w.operations[p.TypesInfo.Defs[f.Name]] = true
			}
		}
	}
	for _, v := range p.TypesInfo.InitOrder {
		w.operations[v.Lhs[0]] = declaresWrite(v.Rhs)
	}
}

// propagate adds f to w.known if it writes, and likewise the fields in which f stores a writing function.
// It is repeated until w.known stops growing.
func (w *writeAnalysis) propagate(f *ssa.Function) {
	for _, b := range f.Blocks {
		for _, in := range b.Instrs {
			if store, ok := in.(*ssa.Store); ok {
				if field, ok := store.Addr.(*ssa.FieldAddr); ok && !isNamed(store.Val.Type(), "Method") && w.isWriter(store.Val) {
					w.known[fieldOf(field)] = true
				}
			} else if !w.known[f] && w.writes(in) {
				w.known[f] = true
			}
		}
	}
}

// writes reports whether an instruction is a call that can write.
func (w *writeAnalysis) writes(in ssa.Instruction) bool {
	call, ok := in.(*ssa.Call)
	if !ok {
		return false
	}
	if (call.Call.IsInvoke() && w.methodWrites(call.Call.Method)) || w.isWriter(call.Call.Value) {
		return true
	}

	// Assume that a function calls a writer that is passed to it. A function without an error result is
	// assumed only to register the writer.
	return slices.ContainsFunc(call.Call.Args, func(arg ssa.Value) bool {
		closure, ok := arg.(*ssa.MakeClosure)
		return (returnsError(call.Call.Signature()) || (ok && isLoopBody(closure.Fn.(*ssa.Function)))) && w.isWriter(arg)
	})
}

// methodWrites reports whether any implementation of an interface method writes.
func (w *writeAnalysis) methodWrites(m *types.Func) bool {
	if w.isBasicWrite(m) {
		return true
	}
	in, ok := m.Signature().Recv().Type().Underlying().(*types.Interface)
	return ok && m.Pkg() != nil && strings.HasPrefix(m.Pkg().Path(), Module) &&
		slices.ContainsFunc(w.methods[m.Name()], func(f *ssa.Function) bool {
			return w.known[f] && types.Implements(f.Signature.Recv().Type(), in)
		})
}

// isWriter reports whether a value is a function that writes, or the declaration of a writing operation.
func (w *writeAnalysis) isWriter(v ssa.Value) bool {
	switch v := v.(type) {
	case *ssa.Global:
		return w.operations[v.Object()]
	case *ssa.FieldAddr:
		return w.known[fieldOf(v)] || (isNamed(fieldOf(v).Type(), "Call", "Method") && w.isWriter(v.X))
	case *ssa.MakeClosure:
		return w.isWriter(v.Fn)
	case *ssa.ChangeType:
		return w.isWriter(v.X)
	case *ssa.Function:
		return w.functionWrites(v)
	case *ssa.UnOp:
		if _, ok := v.X.(*ssa.FieldAddr); ok {
			return w.isWriter(v.X)
		}
	case *ssa.Parameter, *ssa.Const, *ssa.Builtin:
		return false // a parameter counts in the caller
	}

	signature, ok := v.Type().Underlying().(*types.Signature)
	if !ok || !returnsError(signature) {
		return false
	}
	if call, ok := v.(*ssa.Call); ok && slices.ContainsFunc(call.Call.Args, w.isWriter) {
		return true
	}
	// A function of unknown origin may be any closure of its package with that signature.
	return slices.ContainsFunc(w.closures[v.Parent().Pkg], func(f *ssa.Function) bool {
		return w.known[f] && types.Identical(f.Signature, signature)
	})
}

func (w *writeAnalysis) functionWrites(f *ssa.Function) bool {
	object, declared := f.Object().(*types.Func)
	if !declared {
		return w.known[f]
	}
	if receiver := object.Signature().Recv(); receiver != nil && types.IsInterface(receiver.Type()) {
		return w.methodWrites(object)
	}
	return w.known[f.Prog.FuncValue(object.Origin())] || w.isBasicWrite(object)
}

func (w *writeAnalysis) isBasicWrite(f *types.Func) bool {
	matches, isCached := w.basic[f]
	if !isCached {
		matches = basicWrite.MatchString(f.FullName())
		w.basic[f] = matches
	}
	return matches
}

// findPair returns two writes of f, the second of which can follow the success of the first.
func (w *writeAnalysis) findPair(f *ssa.Function) (first, second ssa.Instruction) {
	for _, b := range f.Blocks {
		for i, in := range b.Instrs {
			if !w.writes(in) {
				continue
			}
			if isLoopBody(f) {
				return in, in
			}
			if next := w.nextWrite(in.(*ssa.Call), b, i+1, map[*ssa.BasicBlock]bool{}); next != nil {
				return in, next
			}
		}
	}
	return nil, nil
}

func (w *writeAnalysis) nextWrite(first *ssa.Call, b *ssa.BasicBlock, from int, seen map[*ssa.BasicBlock]bool) ssa.Instruction {
	if i := slices.IndexFunc(b.Instrs[from:], w.writes); i >= 0 {
		return b.Instrs[from+i]
	}
	for _, next := range afterSuccess(first, b) {
		if seen[next] {
			continue
		}
		seen[next] = true
		if in := w.nextWrite(first, next, 0, seen); in != nil {
			return in
		}
	}
	return nil
}

// afterSuccess returns the blocks that can follow b if call has returned no error, so that a retry
// is not taken for a second write.
func afterSuccess(call *ssa.Call, b *ssa.BasicBlock) []*ssa.BasicBlock {
	branch, ok := b.Instrs[len(b.Instrs)-1].(*ssa.If)
	if !ok {
		return b.Succs
	}
	isItsError := func(v ssa.Value) bool {
		result, ok := v.(*ssa.Extract)
		return isNamed(v.Type(), "error") && (v == call || (ok && result.Tuple == call))
	}

	switch condition := branch.Cond.(type) {
	case *ssa.BinOp:
		if _, withNil := condition.Y.(*ssa.Const); withNil && isItsError(condition.X) {
			if condition.Op == token.EQL {
				return b.Succs[:1]
			}
			return b.Succs[1:]
		}
	case *ssa.Call: // such as errs.Has
		if slices.ContainsFunc(condition.Call.Args, isItsError) {
			return b.Succs[1:]
		}
	}
	return b.Succs
}

// canFail reports whether f returns an error or writes an HTTP response.
func canFail(f *ssa.Function) bool {
	if isLoopBody(f) {
		return canFail(f.Parent())
	}
	return returnsError(f.Signature) || slices.ContainsFunc(f.Params, func(p *ssa.Parameter) bool {
		return isNamed(p.Type(), "ResponseWriter") || strings.HasSuffix(p.Type().String(), "gin.Context")
	})
}

func returnsError(s *types.Signature) bool {
	n := s.Results().Len()
	return n > 0 && types.AssignableTo(s.Results().At(n-1).Type(), types.Universe.Lookup("error").Type())
}

// isLoopBody reports whether f is the body of a loop over an iterator.
func isLoopBody(f *ssa.Function) bool {
	_, ok := f.Syntax().(*ast.RangeStmt)
	return ok
}

func isNamed(t types.Type, names ...string) bool {
	named, ok := types.Unalias(t).(*types.Named)
	return ok && slices.Contains(names, named.Obj().Name())
}

func fieldOf(f *ssa.FieldAddr) *types.Var {
	return f.X.Type().Underlying().(*types.Pointer).Elem().Underlying().(*types.Struct).Field(f.Field).Origin()
}

// declaredName returns a name such as "mq.Service.Seek".
func declaredName(f *ssa.Function) string {
	for f.Parent() != nil {
		f = f.Parent()
	}
	return strings.TrimPrefix(strings.NewReplacer("(", "", "*", "", ")", "").Replace(f.String()), Module)
}
