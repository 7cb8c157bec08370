package postgres

import (
	"encoding/json"
	"fmt"
)

// lsn is a position in the write-ahead log.
type lsn uint64

func (l lsn) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// position is where a source resumes. It is stored as JSON.
type position struct {
	// System and Publication identify the server and the publication that the log position belongs to.
	System      string `json:"system,omitempty"`
	Publication string `json:"publication,omitempty"`

	// Transactions that commit before LSN are done, and so are the first Rows changes of the one that
	// commits at LSN. A change's own LSN would not do, because the rows of a COPY share theirs.
	LSN  lsn    `json:"lsn,omitempty"`
	Rows uint64 `json:"rows,omitempty"`

	// Copy is set until the copy is complete.
	Copy *copyPosition `json:"copy,omitempty"`
}

func (p position) encode() []byte {
	data, _ := json.Marshal(p) // has no type that can fail
	return data
}
