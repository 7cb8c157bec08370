package table

import "nekoq/services/record"

// The Fields methods define the stored encoding of payloads and rows.

func (m *NodeURLs) Fields(c *record.Codec) {
	c.String(&m.ID)
	record.List(c, &m.URLs, (*record.Codec).String)
}

func (e *AddedMember) Fields(c *record.Codec) {
	c.Uint(&e.ID)
	record.List(c, &e.URLs, (*record.Codec).String)
	c.Bool(&e.Learner)
	c.Uint(&e.Revision)
	c.String(&e.Node)
	c.Uint(&e.Joined)
}
