package scheduling

import (
	"errors"
	"fmt"
	"regexp"
	"text/template/parse"
)

// A short template can work out texts of any size without printing them, and loops inside loops
// take any time. So the result of each of its commands goes through rendering.Spend.

const (
	renderBudget = 4 * mostRendered // bytes of all results of one text
	commandCost  = 64               // what a command counts beside its result
	maxArguments = 16
)

// rendering is what a template gets as $.
type rendering struct {
	known
	spent int
}

// Spend counts a result and passes it on. It is exported for package template.
func (r *rendering) Spend(result any) (any, error) {
	r.spent += commandCost
	switch v := result.(type) {
	case string:
		r.spent += len(v)
	case []byte:
		r.spent += len(v)
	}

	if r.spent > renderBudget {
		return nil, errors.New("the template works out more than 4 MiB, or takes more than 65,536 steps")
	}
	return result, nil
}

// meterCommands turns each command of a template into "command | $.Spend".
func meterCommands(nodes ...parse.Node) (err error) {
	for _, node := range nodes {
		switch n := node.(type) {
		case *parse.ListNode:
			if n != nil {
				err = meterCommands(n.Nodes...)
			}
		case *parse.ActionNode:
			err = meterCommands(n.Pipe)
		case *parse.IfNode:
			err = meterCommands(n.Pipe, n.List, n.ElseList)
		case *parse.WithNode:
			err = meterCommands(n.Pipe, n.List, n.ElseList)
		case *parse.RangeNode:
			err = meterCommands(n.Pipe, n.List, n.ElseList)
		case *parse.ChainNode:
			err = meterCommands(n.Node)
		case *parse.PipeNode:
			err = meterPipeline(n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func meterPipeline(pipe *parse.PipeNode) error {
	var metered []*parse.CommandNode
	for _, c := range pipe.Cmds {
		if len(c.Args) > 1+maxArguments {
			return fmt.Errorf("%.40s has %d arguments; the limit is %d", c.Args[0], len(c.Args)-1, maxArguments)
		}
		if err := meterCommands(c.Args...); err != nil {
			return err
		}

		spend := &parse.VariableNode{NodeType: parse.NodeVariable, Pos: c.Pos, Ident: []string{"$", "Spend"}}
		metered = append(metered, c, &parse.CommandNode{NodeType: parse.NodeCommand, Pos: c.Pos, Args: []parse.Node{spend}})
	}
	pipe.Cmds = metered
	return nil
}

// largeVerb finds verbs that make much of little: wide ones, and those that use an argument again.
var largeVerb = regexp.MustCompile(`%[-+# .0-9]*([*\[]|[0-9]{3})`)

// boundedPrintf is printf, of which one call can't go far beyond the budget.
func boundedPrintf(format string, args ...any) (string, error) {
	if largeVerb.MatchString(format) {
		return "", errors.New("widths go up to 99, and * and [n] are not possible here")
	}
	return fmt.Sprintf(format, args...), nil
}
