package accesstable

import (
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
)

// The Fields methods define the stored encoding of payloads and rows.

func (u *User) Fields(c *record.Codec) {
	c.String(&u.Name)
	c.Bytes(&u.Hash)
	c.Bool(&u.NoPassword)
	record.List(c, &u.Roles, (*record.Codec).String)
	c.Uint(&u.TokensFrom)
	c.Bool(&u.Disabled)
	c.String(&u.Description)
	record.List(c, &u.Given, (*record.Codec).String)
	record.List(c, &u.Networks, (*record.Codec).String)
	c.Uint(&u.Created)
	isRabbit := u.Confined || len(u.Tags) > 0
	if c.Since(clusterversion.ImportedAccounts, u.Origin != "" || len(u.Fingerprint) > 0 || isRabbit) {
		c.String(&u.Origin)
		c.Bytes(&u.Fingerprint)
	}
	if c.Since(clusterversion.RabbitMQAccounts, isRabbit) {
		c.Bool(&u.Confined)
		record.List(c, &u.Tags, (*record.Codec).String)
	}
}

func (r *Role) Fields(c *record.Codec) {
	c.String(&r.Name)
	record.List(c, &r.Permissions, record.Struct)
	record.List(c, &r.Rules, (*record.Codec).String)
	c.String(&r.Description)
	if c.More(r.Origin != "" || r.Grant != HostGrant{}) {
		c.String(&r.Origin)
	}
	if c.More(r.Grant != HostGrant{}) {
		r.Grant.Fields(c)
	}
}

func (p *Permission) Fields(c *record.Codec) {
	record.Uint(c, &p.Right)
	c.Bytes(&p.Key)
	c.Bytes(&p.End)
}

func (m *AuthMeta) Fields(c *record.Codec) {
	c.Bool(&m.Enabled)
	c.Uint(&m.Revision)
	c.Bytes(&m.Secret)
	c.Bool(&m.Stays)
	if c.More(m.OwnersSince != 0) {
		c.Uint(&m.OwnersSince)
	}
	if c.More(m.TimedFrom != 0) { // raiseRevision has set OwnersSince
		c.Uint(&m.TimedFrom)
	}
}

func (t *Token) Fields(c *record.Codec) {
	c.String(&t.ID)
	c.Bytes(&t.Hash)
	c.String(&t.User)
	c.String(&t.Name)
	record.List(c, &t.Rules, (*record.Codec).String)
	c.Int(&t.Expires)
	c.Int(&t.Created)
	c.String(&t.Actor)
	if c.Since(clusterversion.ImportedAccounts, t.Imported || t.Lineage != Lineage{} || t.Rewound != 0) {
		c.Bool(&t.Imported)
	}
	t.Lineage.fields(c, &t.Rewound)
	record.Tagged(c, 416, clusterversion.SingleSignOnTokens, &t.Shortened, (*record.Codec).Bool)
}

func (p *Shorten) Fields(c *record.Codec) { record.List(c, &p.Tokens, (*record.Codec).String) }

// fields encodes the end of a token or key.
func (l *Lineage) fields(c *record.Codec, rewound *int64) {
	if c.Since(clusterversion.Revocations, *l != Lineage{} || *rewound != 0) {
		c.String(&l.Creator)
		c.String(&l.Survived)
	}
	if c.More(*rewound != 0) {
		c.Int(rewound)
	}
}

func (p *Revoke) Fields(c *record.Codec) {
	c.String(&p.Token)
	c.Bool(&p.Cascade)
	c.String(&p.User)
	record.Tagged(c, 410, clusterversion.CreatedCredentials, &p.Undecided, (*record.Codec).Bool)
	record.Tagged(c, 411, clusterversion.CreatedCredentials, &p.Caller, (*record.Codec).String)
}

func (p *DeleteKey) Fields(c *record.Codec) {
	c.String(&p.ID)
	record.Tagged(c, 412, clusterversion.CreatedCredentials, &p.Cascade, (*record.Codec).Bool)
	record.Tagged(c, 413, clusterversion.CreatedCredentials, &p.Undecided, (*record.Codec).Bool)
	record.Tagged(c, 414, clusterversion.CreatedCredentials, &p.Caller, (*record.Codec).String)
	record.Tagged(c, 415, clusterversion.CreatedCredentials, &p.User, (*record.Codec).String)
}

func (d *Descendants) Fields(c *record.Codec) {
	record.List(c, (*[]Descendant)(d), func(c *record.Codec, d *Descendant) {
		c.String(&d.Source)
		c.String(&d.User)
		c.String(&d.Name)
	})
}

func (p *Enable) Fields(c *record.Codec) {
	c.Bytes(&p.Secret)
	c.Bool(&p.Stays)
}

func (p *Disable) Fields(*record.Codec) {}

func (p *Name) Fields(c *record.Codec) { c.String(&p.Name) }

func (p *Grant) Fields(c *record.Codec) {
	c.String(&p.User)
	c.String(&p.Role)
}

func (p *Permit) Fields(c *record.Codec) {
	c.String(&p.Role)
	p.Permission.Fields(c)
}

func (p *UserSettings) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.Uint(&p.Changes)
	c.Bytes(&p.Hash)
	record.List(c, &p.Roles, (*record.Codec).String)
	c.Bool(&p.Disabled)
	c.String(&p.Description)
	record.List(c, &p.Given, (*record.Codec).String)
	record.List(c, &p.Networks, (*record.Codec).String)
}

func (p *RoleRules) Fields(c *record.Codec) {
	c.String(&p.Name)
	record.List(c, &p.Rules, (*record.Codec).String)
	c.String(&p.Description)
}

func (p *NewHash) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.Bytes(&p.Old)
	c.Bytes(&p.New)
}

func (k *AccountKey) Fields(c *record.Codec) {
	c.String(&k.ID)
	c.String(&k.Account)
	c.Bytes(&k.Sealed)
	c.Int(&k.Expires)
	c.Int(&k.Created)
	c.String(&k.Actor)
	k.Lineage.fields(c, &k.Rewound)
}

func (k *SigningKey) Fields(c *record.Codec) {
	c.String(&k.ID)
	c.Bytes(&k.Public)
	c.Bytes(&k.Sealed)
	c.Int(&k.From)
}

func (p *NewSigningKey) Fields(c *record.Codec) {
	p.Key.Fields(c)
	c.String(&p.After)
	c.Bool(&p.Alone)
}

func (s *Session) Fields(c *record.Codec) {
	c.String(&s.ID)
	c.String(&s.User)
	c.String(&s.How)
	c.String(&s.Addr)
	c.Int(&s.Created)
	c.Int(&s.Until)
}

func (r *Recovery) Fields(c *record.Codec) {
	c.String(&r.Node)
	c.String(&r.Token)
	c.Bytes(&r.Hash)
	c.Uint(&r.Need)
	c.Int(&r.Time)
}

func (r *Recovered) Fields(c *record.Codec) {
	c.Uint(&r.Have)
	c.Uint(&r.Need)
	c.Bool(&r.Made)
}

func (g *Group) Fields(c *record.Codec) {
	c.String(&g.Name)
	record.List(c, &g.Members, (*record.Codec).String)
	record.List(c, &g.Roles, (*record.Codec).String)
	c.String(&g.Description)
}

func (p *GroupSettings) Fields(c *record.Codec) {
	c.String(&p.Name)
	c.Uint(&p.Changes)
	record.List(c, &p.Members, (*record.Codec).String)
	record.List(c, &p.Roles, (*record.Codec).String)
	c.String(&p.Description)
	record.List(c, &p.Add, (*record.Codec).String)
	record.List(c, &p.Remove, (*record.Codec).String)
}

func (p *Import) Fields(c *record.Codec) {
	p.Fence.Fields(c)
	c.String(&p.Origin)
	record.List(c, &p.Roles, record.Struct)
	record.List(c, &p.Users, record.Struct)
	record.List(c, &p.DeleteRoles, (*record.Codec).String)
	record.List(c, &p.DeleteUsers, (*record.Codec).String)

	isRabbit := slices.ContainsFunc(p.Roles, func(r ImportedRole) bool { return r.Grant != HostGrant{} }) ||
		slices.ContainsFunc(p.Users, func(u ImportedUser) bool { return u.Confined || len(u.Tags) > 0 })
	hasNewSalt := slices.ContainsFunc(p.Users, func(u ImportedUser) bool { return u.SameInEpoch != 0 })
	if c.Since(clusterversion.RabbitMQAccounts, isRabbit || hasNewSalt) {
		for i := range p.Roles {
			p.Roles[i].Grant.Fields(c)
		}
		for i := range p.Users {
			c.Bool(&p.Users[i].Confined)
			record.List(c, &p.Users[i].Tags, (*record.Codec).String)
		}
	}
	if c.Since(clusterversion.ImportedSalts, hasNewSalt) {
		for i := range p.Users {
			c.Uint(&p.Users[i].SameInEpoch)
		}
	}
}

func (r *ImportedRole) Fields(c *record.Codec) {
	c.String(&r.Name)
	record.List(c, &r.Rules, (*record.Codec).String)
	record.List(c, &r.Permissions, record.Struct)
}

func (u *ImportedUser) Fields(c *record.Codec) {
	c.String(&u.Name)
	c.Bytes(&u.Hash)
	c.Bytes(&u.Fingerprint)
	record.List(c, &u.Roles, (*record.Codec).String)
	record.List(c, &u.Networks, (*record.Codec).String)
	c.String(&u.Description)
	record.Optional(c, &u.Token, record.Struct)
}

func (t *ImportedToken) Fields(c *record.Codec) {
	c.String(&t.ID)
	c.Bytes(&t.Hash)
	c.Int(&t.Expires)
}

func (g *HostGrant) Fields(c *record.Codec) {
	c.String(&g.User)
	c.String(&g.VirtualHost)
	c.String(&g.Patterns)
}

func (p *RabbitChange) Fields(c *record.Codec) {
	c.Uint(&p.Revision)
	c.Bool(&p.Enabled)
	record.List(c, &p.Users, record.Struct)
	record.List(c, &p.Roles, record.Struct)
	c.String(&p.DeleteUser)
	record.List(c, &p.DeleteRoles, (*record.Codec).String)
	c.String(&p.DeleteHost)
}

func (u *RabbitUser) Fields(c *record.Codec) {
	c.String(&u.Name)
	record.List(c, &u.Tags, (*record.Codec).String)
	c.Bool(&u.SetPassword)
	c.Bytes(&u.Hash)
	c.Bytes(&u.Fingerprint)
	record.List(c, &u.Networks, (*record.Codec).String)
}

func (r *RabbitRole) Fields(c *record.Codec) {
	c.String(&r.Name)
	record.List(c, &r.Rules, (*record.Codec).String)
	r.Grant.Fields(c)
}
