package format3

import (
	"time"

	"nekoq/services/record"
)

// The types in this file are the rows of the configuration centre. Their JSON tags describe the old
// encoding, and their Fields methods the new encoding (see fromJSON).

type content struct {
	Type       string `json:"type"`
	Size       int64  `json:"size"`
	Hash       string `json:"hash"`
	References bool   `json:"references"`
}

func (x *content) Fields(c *record.Codec) {
	c.String(&x.Type)
	c.Int(&x.Size)
	c.String(&x.Hash)
	c.Bool(&x.References) // the lowest bit of the flags
}

// stamp records the revision, time, author and comment of a change.
type stamp struct {
	Revision uint64    `json:"revision"`
	Time     time.Time `json:"time"`
	Actor    string    `json:"actor"`
	Comment  string    `json:"comment"`
}

func (s *stamp) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.Time(&s.Time)
	c.String(&s.Actor)
	c.String(&s.Comment)
}

// version holds the fields that releases, drafts, scheduled releases and canaries share.
type version struct {
	content
	stamp
}

func (v *version) Fields(c *record.Codec) {
	v.content.Fields(c)
	v.stamp.Fields(c)
}

type release struct {
	Number uint64 `json:"number"`
	version
	By       string `json:"by"`
	From     uint64 `json:"from"`
	Canary   string `json:"gray"`
	Imported bool   `json:"imported"`
}

func (r *release) Fields(c *record.Codec) {
	c.Uint(&r.Number)
	r.version.Fields(c)
	c.String(&r.By)
	c.Uint(&r.From)
	c.String(&r.Canary)
	c.Bool(&r.Imported)
}

type draft struct {
	version
	Base uint64 `json:"base"`
}

func (d *draft) Fields(c *record.Codec) {
	d.version.Fields(c)
	c.Uint(&d.Base)
}

type scheduled struct {
	version
	At time.Time `json:"at"`
}

func (s *scheduled) Fields(c *record.Codec) {
	s.version.Fields(c)
	c.Time(&s.At)
}

type rule struct {
	IPs     []string            `json:"ips"`
	Labels  map[string][]string `json:"labels"`
	Percent float64             `json:"percent"`
}

func (r *rule) Fields(c *record.Codec) {
	stringList(c, &r.IPs)
	record.Map(c, &r.Labels, stringList)
	c.Float(&r.Percent)
}

func stringList(c *record.Codec, list *[]string) { record.List(c, list, (*record.Codec).String) }

type canary struct {
	Name     string `json:"name"`
	Priority int64  `json:"priority"`
	Rule     rule   `json:"rule"`
	version
}

func (x *canary) Fields(c *record.Codec) {
	c.String(&x.Name)
	c.Int(&x.Priority)
	x.Rule.Fields(c)
	x.version.Fields(c)
}

type item struct {
	ID          uint64     `json:"id"`
	LastRelease uint64     `json:"last"`
	Area        string     `json:"area"`
	Group       string     `json:"group"`
	Key         string     `json:"key"`
	Description string     `json:"description"`
	ReadOnly    bool       `json:"read_only"`
	Schema      *content   `json:"schema"`
	Deleted     bool       `json:"deleted"`
	Revision    uint64     `json:"revision"`
	Created     stamp      `json:"created"`
	Release     *release   `json:"release"`
	Draft       *draft     `json:"draft"`
	Scheduled   *scheduled `json:"scheduled"`
	Canaries    []canary   `json:"gray"`
}

func (i *item) Fields(c *record.Codec) {
	c.Uint(&i.ID)
	c.Uint(&i.LastRelease)
	c.String(&i.Area)
	c.String(&i.Group)
	c.String(&i.Key)
	c.String(&i.Description)
	c.Bool(&i.ReadOnly)
	record.Optional(c, &i.Schema, record.Struct)
	c.Bool(&i.Deleted)
	c.Uint(&i.Revision)
	i.Created.Fields(c)
	record.Optional(c, &i.Release, record.Struct)
	record.Optional(c, &i.Draft, record.Struct)
	record.Optional(c, &i.Scheduled, record.Struct)
	record.List(c, &i.Canaries, record.Struct)
}

type group struct {
	Name        string   `json:"name"`
	Description string   `json:"description"`
	Includes    []string `json:"quotes"`
	Changed     stamp    `json:"changed"`
}

func (g *group) Fields(c *record.Codec) {
	c.String(&g.Name)
	c.String(&g.Description)
	stringList(c, &g.Includes)
	g.Changed.Fields(c)
}

type scope struct {
	Name     string `json:"name"`
	Priority int64  `json:"priority"`
	Rule     rule   `json:"rule"`
	Area     string `json:"area"`
	Changed  stamp  `json:"changed"`
}

func (s *scope) Fields(c *record.Codec) {
	c.String(&s.Name)
	c.Int(&s.Priority)
	s.Rule.Fields(c)
	c.String(&s.Area)
	s.Changed.Fields(c)
}

type configCounters struct {
	NextID   uint64 `json:"next_id"`
	Items    uint64 `json:"items"`
	Revision uint64 `json:"revision"`
}

func (n *configCounters) Fields(c *record.Codec) {
	c.Uint(&n.NextID)
	c.Uint(&n.Items)
	c.Uint(&n.Revision)
}

// listener is a client that watches a configuration item.
type listener struct {
	Client   string            `json:"client"`
	Addr     string            `json:"addr"`
	Labels   map[string]string `json:"labels"`
	Protocol string            `json:"door"`
	Node     string            `json:"node"`
	Area     string            `json:"area"`
	Group    string            `json:"group"`
	Key      string            `json:"key"`
	Hash     string            `json:"hash"`
	Since    time.Time         `json:"since"`
}

func (l *listener) Fields(c *record.Codec) {
	c.String(&l.Client)
	c.String(&l.Addr)
	c.StringMap(&l.Labels)
	c.String(&l.Protocol)
	c.String(&l.Node)
	c.String(&l.Area)
	c.String(&l.Group)
	c.String(&l.Key)
	c.String(&l.Hash)
	c.Time(&l.Since)
}

type listenerReport struct {
	Node      string     `json:"node"`
	Listeners []listener `json:"listeners"`
	Omitted   int64      `json:"left"`
	Time      time.Time  `json:"time"`
}

func (r *listenerReport) Fields(c *record.Codec) {
	c.String(&r.Node)
	record.List(c, &r.Listeners, record.Struct)
	c.Int(&r.Omitted)
	c.Time(&r.Time)
}
