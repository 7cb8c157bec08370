package kv

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/output"
	"nekoq/services/errs"
	keys "nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

const txnLong = `Run a transaction atomically: the --then operations if all --if conditions hold, otherwise the
--else operations. A transaction without writes is a read.

Conditions compare with =, !=, < or >:

    version(KEY) = 0             version; all numbers are 0 for a missing key
    create(KEY), mod(KEY) > 17   create or mod revision
    value(KEY) = "host=db1"      value
    lease(KEY) = 0               attached lease; 0 is none
    exists(KEY), missing(KEY)    short for create(KEY) > 0 and create(KEY) = 0

Operations:

    put KEY VALUE [--ttl 30s] [--lease ID] [--prev]
    get KEY [END] [--prefix] [--limit N] [--revision N] [--keys-only] [--count]
    del KEY [END] [--prefix] [--prev]
    del --all [--prev]           all keys
    txn JSON                     nested transaction

Put keys and values with spaces in single quotes, or in double quotes with Go escapes (\n, \x00).

FILE, or standard input (-), contains either the JSON body of POST /v1/warehouse/txn or etcdctl's
format: conditions, then-operations and else-operations, separated by empty lines.

A false condition is not an error without --must; the output shows which operations ran.`

func (a *app) kvTxn() *cobra.Command {
	var (
		conditions, then, otherwise, holding []string
		must                                 bool
	)
	cmd := &cobra.Command{
		Use: "txn [FILE|-]", Short: "Run a transaction", Args: cobra.MaximumNArgs(1), Long: txnLong,
		Example: `  nekoq kv txn --if 'missing(app/owner)' --then 'put app/owner me --ttl 30s' --else 'get app/owner'
  nekoq kv txn --if 'mod(app/db) = 17' --then 'put app/db "host=db2"' --then 'del app/old/ --prefix' --must
  nekoq kv txn --holding lock:deploy=42 --then 'put app/version 7'
  nekoq kv txn - < txn.json`,
	}

	f := cmd.Flags()
	f.StringArrayVar(&conditions, "if", nil, "condition, such as 'version(KEY) = 0' (repeatable)")
	f.StringArrayVar(&then, "then", nil, "operation to run if all conditions hold, such as 'put KEY VALUE' (repeatable)")
	f.StringArrayVar(&otherwise, "else", nil, "operation to run if any condition is false (repeatable)")
	f.StringArrayVar(&holding, "holding", nil, "fail unless lock:NAME=TOKEN, election:NAME=TOKEN or key:KEY=TOKEN is still held (repeatable)")
	f.BoolVar(&must, "must", false, "exit with code 4 if a condition is false")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		lines := txnLines{conditions, then, otherwise, holding}
		t, err := a.readTxn(args, lines)
		if err != nil {
			return err
		}
		return a.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			res, err := c.KV().Txn().If(t.If...).Then(t.Then...).Else(t.Else...).Holding(t.Holding...).Commit(ctx)
			err = a.PrintResponse(err, form.ResultOf(&res), func(tab *output.Table) { showTxn(tab, t, &res, "") })
			if err == nil && must && !res.Succeeded {
				return errs.New(errs.FailedPrecond, "a condition of the transaction does not hold")
			}
			return err
		})
	}
	return cmd
}

// readTxn reads the transaction from the flags or from a file. Only --holding can be combined with a file.
func (a *app) readTxn(args []string, lines txnLines) (*keys.Txn, error) {
	var (
		t   *form.Txn
		err error
	)

	switch {
	case len(args) == 0 && lines.empty():
		return nil, errs.New(errs.InvalidArgument,
			"missing transaction: pass it with --if, --then and --else, in a FILE, or on standard input with -; see nekoq kv txn --help")
	case len(args) == 0:
		t, err = lines.parse()
	case len(lines.conditions)+len(lines.then)+len(lines.otherwise) > 0:
		return nil, errs.New(errs.InvalidArgument, "the transaction is given twice: in %s, and with --if, --then or --else", args[0])
	default:
		var text []byte
		if text, err = a.ReadTextFile("", args[0]); err != nil {
			return nil, err
		}
		if t, err = parseTxn(text); err == nil {
			var fromFlags *form.Txn
			if fromFlags, err = (txnLines{holding: lines.holding}).parse(); err == nil {
				t.Holding = append(t.Holding, fromFlags.Holding...)
			}
		}
	}

	if err != nil {
		return nil, err
	}
	return t.Txn()
}

// showTxn writes the result of each operation that ran. indent is empty unless the transaction is nested.
func showTxn(t *output.Table, txn *keys.Txn, res *keys.TxnResult, indent string) {
	ops, outcome := txn.Then, "succeeded"
	if !res.Succeeded {
		ops, outcome = txn.Else, "a condition does not hold"
	}
	if len(txn.If) > 0 || indent == "" {
		t.Row(indent + outcome)
	}
	for i := range res.Ops {
		if i < len(ops) {
			showOp(t, &ops[i], &res.Ops[i], indent)
		}
	}
	if indent == "" {
		t.Row("revision", res.Revision)
	}
}

func showOp(t *output.Table, op *keys.Op, res *keys.OpResult, indent string) {
	showVersion := func(label string, kv *keys.KV) {
		t.Row(indent+label+output.Printable(kv.Key, 0), output.Printable(kv.Value, output.MaxValueWidth),
			fmt.Sprintf("revision %d, version %d", kv.ModRevision, kv.Version))
	}

	switch {
	case res.Put != nil && op.Put != nil:
		t.Row(indent+"put "+output.Printable(op.Put.Key, 0), fmt.Sprintf("revision %d, version %d", res.Put.Revision, res.Put.Version))
		if res.Put.Prev != nil {
			showVersion("  was ", res.Put.Prev)
		}
	case res.Delete != nil && op.Delete != nil:
		t.Row(indent+"del "+output.Printable(op.Delete.Span.Key, 0), fmt.Sprintf("%d deleted", res.Delete.Deleted))
		for i := range res.Delete.Prev {
			showVersion("  was ", &res.Delete.Prev[i])
		}
	case res.Range != nil && op.Range != nil:
		t.Row(indent+"get "+output.Printable(op.Range.Span.Key, 0), fmt.Sprintf("%d of %d", len(res.Range.Items), res.Range.Count))
		for i := range res.Range.Items {
			showVersion("  ", &res.Range.Items[i])
		}
	case res.Txn != nil && op.Txn != nil:
		t.Row(indent + "txn")
		showTxn(t, op.Txn, res.Txn, indent+"  ")
	}
}
