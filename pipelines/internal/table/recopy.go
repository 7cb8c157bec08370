package table

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// maxRecopies limits the different names that are recopied in one epoch.
const maxRecopies = 1024

// TableChanges is what users have done to the tables of a database source in the current epoch.
type TableChanges struct {
	Initial  []string // the tables before their first change
	Recopies []api.TableRecopy
}

// Any reports whether there has been a change or a recopy.
func (t *TableChanges) Any() bool { return len(t.Initial)+len(t.Recopies) > 0 }

// Fields is the stored form.
func (t *TableChanges) Fields(c *record.Codec) {
	record.List(c, &t.Initial, (*record.Codec).String)
	record.List(c, &t.Recopies, func(c *record.Codec, r *api.TableRecopy) {
		c.String(&r.Table)
		c.Uint(&r.Revision)
	})
}

// reopen has the task of a database source look at its tables again, even if it has completed.
func reopen(tx *state.Tx, e *Entry) {
	e.Tasks[0].Complete = false
	renewTokens(tx, e)
}

// Recopy requests another copy of tables.
type Recopy struct {
	Name   string
	Tables []string
}

// Fields is the stored form.
func (r *Recopy) Fields(c *record.Codec) {
	c.String(&r.Name)
	record.List(c, &r.Tables, (*record.Codec).String)
}

func applyRecopy(tx *state.Tx, r Recopy) ([]byte, error) {
	e, err := Get(tx, r.Name)
	if err != nil {
		return nil, err
	}
	if e.Tasks[0].Failure.NeedsReset {
		return nil, errs.New(errs.FailedPrecond, "pipeline %q cannot continue until it is reset; its status has the reason", r.Name)
	}

	all := e.TableChanges.Recopies
	for _, table := range r.Tables {
		all = slices.DeleteFunc(all, func(old api.TableRecopy) bool { return old.Table == table })
		all = append(all, api.TableRecopy{Table: table, Revision: tx.Next()})
	}
	if len(all) > maxRecopies {
		return nil, errs.New(errs.Exhausted, "pipeline %q would have recopied %d different tables and patterns, and the limit is %d; "+
			"use one of the earlier names, or reset the pipeline", r.Name, len(all), maxRecopies)
	}

	e.TableChanges.Recopies = all
	e.Revision = tx.Next()
	e.retry()
	reopen(tx, e)
	tx.Note(state.Note{Kind: "pipeline", Name: []byte(e.Name), Action: "recopy", Detail: fmt.Sprintf("%.500s", strings.Join(r.Tables, ", "))})
	put(tx, e)
	return nil, nil
}
