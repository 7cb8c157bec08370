package format3

import (
	"time"

	"nekoq/services/record"
)

// area is a row of the table "areas". Its JSON tags describe the old encoding, and Fields the new encoding.
type area struct {
	Name            string    `json:"name"`
	Parent          string    `json:"parent"`
	Description     string    `json:"description"`
	CreatedRevision uint64    `json:"created_revision"`
	Revision        uint64    `json:"revision"`
	Created         time.Time `json:"created"`
	Updated         time.Time `json:"updated"`
	Actor           string    `json:"actor"`
}

func (a *area) Fields(c *record.Codec) {
	c.String(&a.Name)
	c.String(&a.Parent)
	c.String(&a.Description)
	c.Uint(&a.CreatedRevision)
	c.Uint(&a.Revision)
	c.Time(&a.Created)
	c.Time(&a.Updated)
	c.String(&a.Actor)
}

// convertAreaMeta keeps the revision of the tree. The number of areas is no longer stored.
func convertAreaMeta(value []byte) ([]byte, error) {
	var revision, areas uint64
	err := record.DecodeUints("its value", value, &revision, &areas)
	return record.AppendUints(nil, revision), err
}
