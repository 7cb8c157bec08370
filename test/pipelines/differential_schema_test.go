package pipelines_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// columnType is a type with its edge values, as SQL expressions.
type columnType struct {
	name         string
	flags        []string
	small, large []string
}

var integerType = columnType{name: "integer", small: []string{"0", "1", "2", "3", "5", "8"}}

// parseTypes reads lines of the form "TYPE [FLAGS] | VALUE | VALUE", which continue on indented lines. In a value, $large stands
// for a long string. The flag "key" allows a type in primary keys, "unpartitioned" keeps it out of partitioned tables, and
// "mysql" or "mariadb" names the only server that has it.
func parseTypes(t *testing.T, path string) (types []columnType) {
	text, err := os.ReadFile(path)
	require.NoError(t, err)

	for line := range strings.SplitSeq(strings.ReplaceAll(string(text), "\n ", ""), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		fields := strings.Split(line, " | ")
		name, flags, _ := strings.Cut(fields[0], " [")
		parsed := columnType{name: name, flags: strings.Fields(strings.TrimSuffix(flags, "]"))}
		for _, value := range fields[1:] {
			if strings.Contains(value, "$large") {
				parsed.large = append(parsed.large, value)
			} else {
				parsed.small = append(parsed.small, value)
			}
		}
		types = append(types, parsed)
	}
	return types
}

type column struct {
	name    string // quoted where necessary
	typ     columnType
	notNull bool
}

func (c column) definition() string {
	if c.notNull {
		return c.name + " " + c.typ.name + " NOT NULL"
	}
	return c.name + " " + c.typ.name + " NULL"
}

// table is a generated table. Its primary key has the integer id, by which statements choose rows, and the columns in key.
// Its column code is unique, unless it is partitioned.
type table struct {
	name    string // quoted where necessary
	key     []column
	columns []column
	// family is shared by tables whose statements can lock each other's rows, through inheritance or a foreign key.
	family      string
	partitioned bool
}

func (t *table) accepts(c column) bool {
	return !t.partitioned || !slices.Contains(c.typ.flags, "unpartitioned")
}

// generator makes schemas and statements from a seed alone. It never sees the results of its statements.
type generator struct {
	*rand.Rand
	dialect dialect
	tables  []*table
	unused  []columnType
	serial  int
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func shuffled[T any](g *generator, items []T) []T {
	items = slices.Clone(items)
	g.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	return items
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) next() int {
	g.serial++
	return g.serial
}

func (g *generator) columnName() string {
	return g.dialect.quote(fmt.Sprint(pick(g, "c", "c", "c", "Mixed Case ", "é.\"`'?$"), g.next()))
}

// newColumn uses every type before it repeats one.
func (g *generator) newColumn() column {
	if len(g.unused) == 0 {
		g.unused = shuffled(g, g.dialect.types())
	}
	typ := g.unused[0]
	g.unused = g.unused[1:]
	return column{name: g.columnName(), typ: typ}
}

// newTable adds a table with more key columns of random types, and with a fifth of all types as its other columns.
func (g *generator) newTable(name string, keyColumns int) *table {
	t := &table{name: name, family: name}
	for len(t.key) < keyColumns {
		if typ := pick(g, g.dialect.types()...); slices.Contains(typ.flags, "key") {
			typ.large = nil
			t.key = append(t.key, column{name: g.columnName(), typ: typ, notNull: true})
		}
	}
	for range len(g.dialect.types())/5 + 1 {
		c := g.newColumn()
		c.notNull = g.oneIn(4)
		t.columns = append(t.columns, c)
	}
	g.tables = append(g.tables, t)
	return t
}

// newForeignKey adds two tables, and returns the statements that create them and the constraint between them.
func (g *generator) newForeignKey() []string {
	actions := []string{"CASCADE", "CASCADE", "SET NULL", "NO ACTION"}
	owner, owned := g.newTable("owners", 0), g.newTable("belongings", g.IntN(2))
	owned.family = owner.family
	owned.columns = append(owned.columns, column{name: "owner_id", typ: integerType})
	return []string{
		g.createTable(owner), g.createTable(owned),
		fmt.Sprintf("ALTER TABLE belongings ADD FOREIGN KEY (owner_id) REFERENCES owners (id) ON UPDATE %s ON DELETE %s",
			pick(g, actions...), pick(g, actions...)),
	}
}

// createTable orders the columns and the key at random. The server fills the columns in automatic.
func (g *generator) createTable(t *table, automatic ...string) string {
	return fmt.Sprintf("CREATE TABLE %s (%s, PRIMARY KEY (%s))",
		t.name, g.columnDefinitions(t, automatic...), strings.Join(shuffled(g, namesWithID(t.key)), ", "))
}

func (g *generator) columnDefinitions(t *table, automatic ...string) string {
	definitions := append([]string{"id integer NOT NULL", "code integer"}, automatic...)
	for _, c := range slices.Concat(t.key, t.columns) {
		definitions = append(definitions, c.definition())
	}
	return strings.Join(shuffled(g, definitions), ", ")
}

func (g *generator) uniqueConstraints() (add, drop []string) {
	for i, t := range g.tables {
		if !t.partitioned {
			add = append(add, fmt.Sprintf("ALTER TABLE %s ADD CONSTRAINT unique%d UNIQUE (code)", t.name, i))
			drop = append(drop, fmt.Sprintf("ALTER TABLE %s DROP CONSTRAINT unique%d", t.name, i))
		}
	}
	return add, drop
}

func (g *generator) hasRelatives(t *table) bool {
	return slices.ContainsFunc(g.tables, func(other *table) bool { return other != t && other.family == t.family })
}

func namesWithID(columns []column) []string {
	names := []string{"id"}
	for _, c := range columns {
		names = append(names, c.name)
	}
	return names
}
