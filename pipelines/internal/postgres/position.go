package postgres

import (
	"cmp"
	"encoding/json"
	"fmt"

	"nekoq/pipelines/internal/tableset"
)

// lsn is a position in the write-ahead log.
type lsn uint64

func (l lsn) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// position is where a source resumes. It is stored as JSON.
type position struct {
	// System and Publication identify the server and the publication that the log position belongs to.
	System      string `json:"system,omitempty"`
	Publication string `json:"publication,omitempty"`

	logPosition

	// Timeline and Copied show whether a server still has the history that was read.
	Timeline uint32 `json:"timeline,omitempty"`
	// Copied is where the log ended after the last chunk of a copy.
	Copied lsn `json:"copied,omitempty"`

	// Copy is set until the initial copy is complete, and Recopy during a later one.
	Copy   *copyPosition  `json:"copy,omitempty"`
	Recopy *copyPosition  `json:"recopy,omitempty"`
	Plan   *tableset.Plan `json:"plan,omitempty"`

	// Version and Storage are the publication and the tables as they were last seen. See packStorage.
	Version publicationVersion `json:"version,omitzero"`
	Storage string             `json:"storage,omitempty"`
}

// cursor returns how far the current copy has come, or nil.
func (p *position) cursor() *copyPosition { return cmp.Or(p.Copy, p.Recopy) }

// setPlan replaces the plan, and keeps the cursor if that belongs to the same copy.
func (p *position) setPlan(plan tableset.Plan) {
	cursor := p.cursor()
	if cursor == nil || cursor.Table != plan.Number {
		cursor = &copyPosition{Table: plan.Number}
	}
	p.Plan, p.Copy, p.Recopy = &plan, nil, nil
	switch {
	case !plan.Copying():
	case plan.Following:
		p.Recopy = cursor
	default:
		p.Copy = cursor
	}
}

// logPosition is how far the stream has been read.
type logPosition struct {
	// Transactions that commit before LSN are done, and so are the first Rows changes of the one that
	// commits at LSN. A change's own LSN would not do, because the rows of a COPY share theirs.
	LSN  lsn    `json:"lsn,omitempty"`
	Rows uint64 `json:"rows,omitempty"`

	// No transaction with changes commits between Last and LSN. With a time, Last is such a transaction.
	Last commitID `json:"last,omitzero"`
}

// commitID tells a transaction from those of any other history.
type commitID struct {
	LSN  lsn   `json:"lsn"`
	Time int64 `json:"time,omitempty"` // in microseconds of Unix time
}

func (p position) encode() []byte {
	data, _ := json.Marshal(p) // has no type that can fail
	return data
}
