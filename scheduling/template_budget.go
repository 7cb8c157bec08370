package scheduling

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"text/template"
	"text/template/parse"
	"time"

	"nekoq/internal/lazyregexp"
	"nekoq/scheduling/internal/escape"
	"nekoq/services/memory"
)

// A short template can compute arbitrarily large strings without printing them, and nested loops can run
// for arbitrarily long. So the result of each template command (one stage of a pipeline) passes through
// rendering.Spend, and all texts of a run share one budget.

const (
	maxTextBytes   = 1 << 20 // per rendered text, and for the arguments of one function call
	maxOutputBytes = 2 << 20 // all rendered texts of a run
	maxWorkBytes   = 4 << 20 // all intermediate results of a run
	maxRenderTime  = 5 * time.Second
	maxApplyWork   = 64 << 20 // validating all jobs of one Apply

	maxCommands  = 10_000 // in all templates of a definition
	maxArguments = 16
	itemCost     = 64 // fixed cost of a command, text or map entry

	templateBytes = 2048 // memory of an empty template

	// Nearly all runs stay within the small budget. A routing key must, because the leader renders it.
	smallOutputBytes = 16 << 10
	smallWorkBytes   = 64 << 10
)

// budget limits the output, intermediate results and time for rendering the texts of one run.
type budget struct {
	output, maxOutput int
	work, maxWork     int
	deadline          time.Time // set by the first command
	exceeded          error     // the limit that was reached
}

func runBudget() *budget   { return &budget{maxOutput: maxOutputBytes, maxWork: maxWorkBytes} }
func smallBudget() *budget { return &budget{maxOutput: smallOutputBytes, maxWork: smallWorkBytes} }

func (b *budget) exceed(format string, args ...any) error {
	b.exceeded = fmt.Errorf(format, args...)
	return b.exceeded
}

func (b *budget) addOutput(n int) error {
	if b.output += n; b.output > b.maxOutput {
		return b.exceed("the rendered texts of a run exceed the limit of %d bytes in total; use fewer or shorter ones", b.maxOutput)
	}
	return nil
}

func (b *budget) addWork(n int) error {
	if b.work += n; b.work > b.maxWork {
		return b.exceed("the templates of a run exceed the limit of %d computed bytes or %d steps in total; use fewer or simpler ones",
			b.maxWork, b.maxWork/itemCost)
	}

	now := time.Now()
	// Limit the time as well, because comparisons can be slow without having a large result.
	if b.deadline.IsZero() {
		b.deadline = now.Add(maxRenderTime)
	} else if now.After(b.deadline) {
		return b.exceed("the templates of a run exceed the limit of %s in total; use fewer or simpler ones", maxRenderTime)
	}
	return nil
}

// output collects one rendered text within a budget, and the positions of the values to escape.
type output struct {
	text   strings.Builder
	values []escape.Value
	budget *budget
}

// Write implements io.Writer.
func (o *output) Write(b []byte) (int, error) {
	if err := o.grow(len(b)); err != nil {
		return 0, err
	}
	return o.text.Write(b)
}

// grow charges n more bytes of output to the budget.
func (o *output) grow(n int) error {
	if o.text.Len()+n > maxTextBytes {
		return o.budget.exceed("a rendered text exceeds the limit of %d bytes", maxTextBytes)
	}
	return o.budget.addOutput(n)
}

// rendering is the data on which a template executes, available as $.
type rendering struct {
	templateVars
	run *assignment
	out *output
}

// Spend charges a result to the budget and returns it unchanged. It is exported for package template.
func (r *rendering) Spend(result any) (any, error) {
	return result, r.out.budget.addWork(itemCost + sizeOf(result))
}

func sizeOf(value any) int {
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.String, reflect.Slice:
		return v.Len()
	case reflect.Map: // ranging over a map sorts it, even if the loop body has no command
		return itemCost * v.Len()
	}
	return 0
}

// compiler compiles the texts of one definition, within its limits.
type compiler struct {
	scratch *memory.Scratch

	source    int // bytes of all templates
	templates int
	commands  int
	lookups   int // reads of parameters and labels
	params    paramUse
}

// memory estimates the size of the compiled templates in bytes.
func (c *compiler) memory() int {
	return templateBytes*c.templates + 512*(c.commands+c.lookups) + c.source
}

// meter rewrites each command of a template to "command | $.Spend", and appends $.Insert or $.InsertTime
// to each action that prints a value.
func (c *compiler) meter(nodes ...parse.Node) (err error) {
	for _, node := range nodes {
		switch n := node.(type) {
		case *parse.ListNode:
			if n != nil {
				err = c.meter(n.Nodes...)
			}
		case *parse.ActionNode:
			method := insertMethod(n.Pipe)
			err = c.meter(n.Pipe)
			if method != "" {
				n.Pipe.Cmds = append(n.Pipe.Cmds, commandNode(n.Pos, methodNode(n.Pos, method)))
			}
		case *parse.IfNode:
			err = c.meter(n.Pipe, n.List, n.ElseList)
		case *parse.WithNode:
			err = c.meter(n.Pipe, n.List, n.ElseList)
		case *parse.RangeNode:
			err = c.meter(n.Pipe, n.List, n.ElseList)
		case *parse.ChainNode:
			err = c.meter(n.Node)
		case *parse.PipeNode:
			err = c.meterPipeline(n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *compiler) meterPipeline(pipe *parse.PipeNode) error {
	if c.commands += len(pipe.Cmds); c.commands > maxCommands {
		return fmt.Errorf("the templates of a job exceed the limit of %d commands in total; use fewer or simpler ones", maxCommands)
	}

	var metered []*parse.CommandNode
	for _, cmd := range pipe.Cmds {
		if len(cmd.Args) > 1+maxArguments {
			return fmt.Errorf("%.40s has %d arguments; the limit is %d", cmd.Args[0], len(cmd.Args)-1, maxArguments)
		}
		if err := c.meter(cmd.Args...); err != nil {
			return err
		}
		metered = append(metered, cmd, commandNode(cmd.Pos, methodNode(cmd.Pos, "Spend")))
	}
	pipe.Cmds = metered
	return nil
}

// templateFunctions holds bounded versions of the functions whose result can be much larger than one
// argument. Spend sees a result only after it was allocated, so these check their arguments first.
var templateFunctions = template.FuncMap{
	"print":    boundedPrint(fmt.Sprint),
	"println":  boundedPrint(fmt.Sprintln),
	"html":     boundedFunc[string](template.HTMLEscaper),
	"js":       boundedFunc[jsonText](template.JSEscaper),
	"urlquery": boundedFunc[urlText](template.URLQueryEscaper),
	"raw":      boundedFunc[rawText](fmt.Sprint),
	"printf":   boundedPrintf,
	"json":     boundedJSON,
}

// errArguments is the error of a function whose arguments are too large.
var errArguments = fmt.Errorf("its arguments exceed the limit of %d bytes in total", maxTextBytes)

func checkArguments(size int, args ...any) error {
	for _, arg := range args {
		size += sizeOf(arg)
	}
	if size > maxTextBytes {
		return errArguments
	}
	return nil
}

func boundedFunc[T ~string](f func(...any) string) func(...any) (T, error) {
	return func(args ...any) (T, error) {
		if err := checkArguments(0, args...); err != nil {
			return "", err
		}
		return T(f(args...)), nil
	}
}

func boundedPrint(f func(...any) string) func(...any) (any, error) {
	return func(args ...any) (any, error) {
		result, err := boundedFunc[string](f)(args...)
		return keepEncoding(result, args), err
	}
}

func boundedJSON(v any) (jsonText, error) {
	if err := checkArguments(0, v); err != nil {
		return "", err
	}
	b, err := json.Marshal(v)
	return jsonText(b), err
}

// largeVerb matches format verbs that amplify their input: those with a large or variable width, or an
// argument index.
var largeVerb = lazyregexp.New(`%[-+# .0-9]*([*\[]|[0-9]{3})`)

// boundedPrintf is printf, restricted so that one call cannot exceed the budget by much.
func boundedPrintf(format string, args ...any) (any, error) {
	if largeVerb().MatchString(format) {
		return "", errors.New("the maximum width is 99, and * and [n] are not supported")
	}
	if err := checkArguments(len(format), args...); err != nil {
		return "", err
	}
	return keepEncoding(fmt.Sprintf(format, args...), args), nil
}
