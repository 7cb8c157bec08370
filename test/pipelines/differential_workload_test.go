package pipelines_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// hotIDs is the number of ids that most statements share, so that they meet the same rows. Only these rows get large values.
const hotIDs = 16

func (g *generator) value(c column, mayBeLarge bool) string {
	switch {
	case !c.notNull && g.oneIn(5):
		return "NULL"
	case mayBeLarge && len(c.typ.large) > 0 && g.oneIn(2):
		return strings.Replace(pick(g, c.typ.large...), "$large", g.dialect.largeText(g.next(), pick(g, 4<<10, 9<<10, 70<<10)), 1)
	}
	return pick(g, c.typ.small...)
}

// insert adds rows with consecutive ids.
func (g *generator) insert(t *table, firstID, count int) string {
	columns := slices.Concat(t.key, t.columns)
	var rows []string
	for id := firstID; id < firstID+count; id++ {
		values := []string{strconv.Itoa(id)}
		for _, c := range columns {
			values = append(values, g.value(c, id < hotIDs))
		}
		rows = append(rows, "("+strings.Join(values, ", ")+")")
	}
	return fmt.Sprintf("INSERT INTO %s (%s) VALUES %s", t.name, strings.Join(namesWithID(columns), ", "), strings.Join(rows, ", "))
}

// bulkInsert adds rows with ids that no row has had.
func (g *generator) bulkInsert(t *table, count int) string {
	return g.insert(t, g.next()*10_000, count)
}

func (g *generator) assignments(columns []column, mayBeLarge bool) string {
	if len(columns) == 0 {
		return "id = id"
	}
	var all []string
	for _, c := range shuffled(g, columns)[:1+g.IntN(min(len(columns), 4))] {
		all = append(all, c.name+" = "+g.value(c, mayBeLarge))
	}
	return strings.Join(all, ", ")
}

// write returns a statement that changes rows. It may violate a constraint, and then must leave no trace.
func (g *generator) write(t *table) string {
	one, many := fmt.Sprint(" WHERE id = ", g.IntN(hotIDs)), fmt.Sprint(" WHERE abs(id) % 7 = ", g.IntN(7))
	update := "UPDATE " + t.name + " SET "

	switch g.IntN(17) {
	case 0, 1, 2, 3:
		return g.insert(t, g.IntN(hotIDs), pick(g, 1, 1, 3))
	case 4, 5:
		return update + g.assignments(t.columns, true) + one
	case 6:
		return update + g.assignments(t.columns, false) + many
	case 7, 8:
		return update + "id = " + strconv.Itoa(g.IntN(hotIDs)) + one
	case 9:
		return update + pick(g, "id = -id", g.assignments(t.key, false)) + many
	case 10:
		return update + g.assignments(t.key, false) + one
	case 11:
		return "DELETE FROM " + t.name + pick(g, one, one, many)
	case 12, 13, 14:
		return update + "code = " + pick(g, "1", "2", "NULL") + pick(g, one, one, " WHERE code = 1")
	default:
		return g.dialect.write(g, t)
	}
}

// transactionBody returns writes to some of the tables, among nested savepoints.
func (g *generator) transactionBody(tables []*table) (statements []string) {
	tables = shuffled(g, tables)[:1+g.IntN(min(len(tables), 3))]
	depth := 0
	for range 1 + g.IntN(12) {
		statements = append(statements, g.write(pick(g, tables...)))

		switch choice := g.IntN(8); {
		case choice == 0:
			depth++
			statements = append(statements, fmt.Sprint("SAVEPOINT s", depth))
		case choice <= 2 && depth > 0:
			depth = 1 + g.IntN(depth)
			statements = append(statements, fmt.Sprint("ROLLBACK TO SAVEPOINT s", depth))
		case choice == 3 && depth > 0:
			statements = append(statements, fmt.Sprint("RELEASE SAVEPOINT s", depth))
			depth--
		}
	}
	return statements
}

func (g *generator) outcome() string { return pick(g, "COMMIT", "COMMIT", "COMMIT", "ROLLBACK") }

// migration is a change of the schema.
type migration struct {
	sql string
	// compatible means that the new schema takes the changes made under the old one, so the pipeline may lag across it.
	compatible bool
}

func (g *generator) migration() migration {
	t := pick(g, g.tables...)
	alter := "ALTER TABLE " + t.name

	// Columns that are inherited or in a foreign key stay as they are.
	switch choice := g.IntN(6); {
	case choice < 2:
		return migration{sql: g.dialect.migration(g), compatible: true}
	case choice < 4 || g.hasRelatives(t) || len(t.columns) < 2:
		c := g.newColumn()
		for !t.accepts(c) {
			c = g.newColumn()
		}
		t.columns = append(t.columns, c)
		return migration{sql: alter + " ADD COLUMN " + c.definition(), compatible: true}
	case choice == 4:
		i := g.IntN(len(t.columns))
		dropped := t.columns[i].name
		t.columns = slices.Delete(t.columns, i, i+1)
		return migration{sql: alter + " DROP COLUMN " + dropped}
	default:
		c := &t.columns[g.IntN(len(t.columns))]
		old := c.name
		c.name = g.columnName()
		return migration{sql: alter + " RENAME COLUMN " + old + " TO " + c.name}
	}
}
