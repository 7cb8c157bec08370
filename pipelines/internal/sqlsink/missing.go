package sqlsink

import (
	"context"
	"fmt"

	"nekoq/pipelines/connector"
)

// missingTable is the error for a target that does not exist.
type missingTable struct {
	target Name
	// looked is the name under which the sink has looked for the target last.
	looked Name
	advice string
}

func (m missingTable) Error() string {
	return fmt.Sprintf("the table %s does not exist in the sink's database: %s", m.looked, m.advice)
}

// MissingTable returns the error for a target that does not exist, under its own name or another one that the sink has tried.
func MissingTable(env *connector.Env, target, looked Name) error {
	missing := missingTable{target: target, looked: looked, advice: "create the table"}
	source := &env.Task.Spec.Source
	if source.Database() != nil {
		missing.advice += "; `nekoq pipeline schema " + env.Task.Pipeline + "` prints the statements"
	}
	if s := selectionOf(source); s != nil && s.HasPatterns() {
		missing.advice += ". To leave a table out, add it to the source's exclude_tables"
	}
	return missing
}

// DroppedTable is why a change is bad if neither the source nor the sink has its table. All changes of the table
// count as one bad record, because a user could not skip thousands of them one by one.
type DroppedTable struct{ Origin Name }

func (d DroppedTable) Error() string {
	return fmt.Sprintf("the table %s does not exist in the sink's database, and the source no longer has it; "+
		"skipping this record skips all changes of that table", d.Origin)
}

// rejectMissing turns the changes for a missing table into bad records, unless the definition or the source's database
// says that the table should exist. Then the task keeps retrying, because users create the tables after the apply.
func (s *sink) rejectMissing(ctx context.Context, records []connector.Record, missing missingTable) error {
	if s.decoder.table != (Name{}) {
		return missing
	}

	clear(s.decoder.sourceColumns) // they may be from before the table was dropped
	changes, _ := s.decoder.Decode(records)
	var rejected connector.Rejected
	for _, c := range changes {
		if c.Target != missing.target {
			continue
		}

		var reason error = missing
		if s.decoder.selection != nil {
			columns, err := s.decoder.columnsOf(ctx, &s.env, c.Origin)
			if err != nil || len(columns) > 0 || !s.decoder.Reads(c.Origin) { // a step may have named another table
				return missing
			}
			reason = DroppedTable{c.Origin}
		}
		rejected = append(rejected, connector.Rejection{Index: c.Index, Err: reason})
	}

	if len(rejected) == 0 {
		return missing
	}
	return complete(rejected, changes)
}
