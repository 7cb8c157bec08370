package wire

// The system methods of the client port. Each service numbers its own methods within its range; see Method.
const (
	// MethodSessionOpen opens a client session. The request is empty, and the response is the non-zero
	// session ID as 8 big-endian bytes.
	MethodSessionOpen Method = 0x0001
	// MethodPing echoes its request.
	MethodPing Method = 0x0002
	// The management methods use JSON (see DecodeJSON).
	MethodClusterStatus  Method = 0x0003
	MethodServices       Method = 0x0004
	MethodMemberAdd      Method = 0x0005
	MethodMemberRemove   Method = 0x0006
	MethodMemberPromote  Method = 0x0007
	MethodLeaderTransfer Method = 0x0008
)

// Further system methods, which use JSON unless noted.
const (
	// MethodNode returns a node's own status.
	MethodNode          Method = 0x0009
	MethodCompareHashes Method = 0x000a
	// MethodHello returns the current ServerInfo. Clients use it to find the leader.
	MethodHello Method = 0x000b
	// MethodSessionClose closes a client session. The request is the session ID as returned by
	// MethodSessionOpen, and the response is empty.
	MethodSessionClose   Method = 0x000c
	MethodHistory        Method = 0x000d
	MethodSettings       Method = 0x000e
	MethodLog            Method = 0x000f
	MethodLogFollow      Method = 0x0010
	MethodAttention      Method = 0x0011
	MethodInvite         Method = 0x0012
	MethodSecurity       Method = 0x0013
	MethodSecurityChange Method = 0x0014
	MethodFinalize       Method = 0x0015
	MethodDiskUsage      Method = 0x0016

	MethodClients         Method = 0x0060
	MethodClientsRedirect Method = 0x0061
	MethodClientsRefuse   Method = 0x0062
)
