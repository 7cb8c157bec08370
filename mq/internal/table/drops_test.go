package table

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
)

func TestDropsHaveTheirReasons(t *testing.T) {
	publish := func(b *broker, delay uint64) []stored.ID { return b.send(queuetable.KindPublish, 1, 10, delay) }
	reject := func(b *broker) {
		b.do(queuetable.KindSettle, &queuetable.Settle{Action: queuetable.Reject, Receipts: b.take("0")})
	}

	// Each case starts with one ready message.
	cases := map[string]struct {
		queue topology.QueueSpec
		drop  func(b *broker)
	}{
		"queue_full": {topology.QueueSpec{MaxMessages: 1, DropOldest: true}, func(b *broker) { publish(b, 0) }},
		"expired": {topology.QueueSpec{TTL: 1000, DropDead: true}, func(b *broker) {
			b.Now += 2000
			b.drain()
		}},
		"dead_letters_off": {topology.QueueSpec{DropDead: true}, reject},
		"dead_letter_limit": {topology.QueueSpec{MaxMessages: 1, DropOldest: true}, func(b *broker) {
			reject(b)
			publish(b, 0)
			reject(b)
		}},
		"dead_letter_retention": {topology.QueueSpec{DropOldest: true}, func(b *broker) {
			reject(b)
			b.Now += queuetable.DefaultDeadRetention
			b.drain()
		}},
		"purged": {drop: func(b *broker) {
			reject(b)
			b.do(queuetable.KindRedrive, &queuetable.Redrive{Queue: "q", Group: "0", Limit: 1, Drop: true})
		}},
		"cancelled": {drop: func(b *broker) {
			b.do(queuetable.KindCancel, &queuetable.Cancel{Topic: "t", IDs: publish(b, 1000)})
		}},
		"seek": {drop: func(b *broker) {
			b.do(queuetable.KindPurge, &queuetable.Purge{Queue: "q", Group: "0", Topic: "t", Before: publish(b, 0)[0]})
		}},
	}
	for reason, c := range cases {
		t.Run(reason, func(t *testing.T) {
			b := newBroker(t, topology.TopicSpec{}, c.queue, 1)
			b.Upgrade()
			publish(b, 0)
			c.drop(b)

			count := b.count("0")
			require.EqualValues(t, 1, count.Dropped)
			require.Equal(t, reason, count.Drops.LastReason.String())
			require.EqualValues(t, 1, count.Drops.ByReason[count.Drops.LastReason])
			require.Equal(t, b.Now, count.Drops.LastTime)
		})
	}
}

// An older node could not read a row with reasons.
func TestDropsHaveNoReasonBeforeTheUpgrade(t *testing.T) {
	b := newBroker(t, topology.TopicSpec{}, topology.QueueSpec{MaxMessages: 1, DropOldest: true}, 1)
	b.send(queuetable.KindPublish, 2, 10, 0)

	require.EqualValues(t, 1, b.count("0").Dropped)
	require.Zero(t, b.count("0").Drops)
}

// Only queuetable can store a Count, so no other package needs this check.
func TestOnlyOneFunctionCountsDrops(t *testing.T) {
	paths, err := filepath.Glob("queuetable/*.go")
	require.NoError(t, err)

	var writers []string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)

		for _, decl := range file.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok && changesField(function, "Dropped") {
				writers = append(writers, function.Name.Name)
			}
		}
	}
	require.Equal(t, []string{"drop"}, writers, "call Count.drop, so that the user sees a reason")
}

func changesField(function *ast.FuncDecl, name string) bool {
	for node := range ast.Preorder(function) {
		var changed []ast.Expr
		switch statement := node.(type) {
		case *ast.IncDecStmt:
			changed = []ast.Expr{statement.X}
		case *ast.AssignStmt:
			changed = statement.Lhs
		}

		for _, expr := range changed {
			if field, ok := expr.(*ast.SelectorExpr); ok && field.Sel.Name == name {
				return true
			}
		}
	}
	return false
}
