package table

import (
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// Report lists the clients that listen for changes on one node. It replaces the node's previous report; a
// report without listeners deletes it.
type Report struct {
	Node      string
	Listeners []api.Listener
	Omitted   int       // number of listeners omitted because of the size limits
	Time      time.Time // set by the applier
}

func applyReport(tx *state.Tx, r Report) ([]byte, error) {
	if len(r.Listeners) == 0 {
		tx.Delete(Listeners, []byte(r.Node))
		return nil, nil
	}
	r.Time = time.Unix(0, tx.Time()).UTC()
	tx.Put(Listeners, []byte(r.Node), record.Encode(&r))
	return nil, nil
}

// Reports calls fn with every node's report.
func Reports(r state.Reader, fn func(*Report)) error {
	return statetable.Each(r, Listeners, nil, nil, fn)
}

// applyDeleteReports deletes the reports of nodes that have stopped reporting.
func applyDeleteReports(tx *state.Tx, p DeleteReports) ([]byte, error) {
	var staleNodes [][]byte
	err := Reports(tx, func(r *Report) {
		if r.Time.Before(p.Before) {
			staleNodes = append(staleNodes, []byte(r.Node))
		}
	})
	if err != nil {
		return nil, err
	}
	for _, k := range staleNodes {
		tx.Delete(Listeners, k)
	}
	return nil, nil
}

// DeleteReports is the payload of KindForget, which deletes the reports that are older than Before.
type DeleteReports struct{ Before time.Time }
