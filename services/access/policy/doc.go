// Package policy parses and evaluates permission rules such as these:
//
//	allow read,write key/eu/shop/*
//	deny read,write key/eu/shop/secret/*
//	allow read service/* via dns,http from 10.0.0.0/8
//	allow write mqtt/site/+/%u/#
//
// A rule allows or denies actions on a resource, optionally only for certain listeners and networks. Deny
// overrides allow, and anything that no rule allows is denied. A range is allowed only if every possible
// name in it is allowed.
//
// Rules and sets are immutable and safe for concurrent use. Only services/access and its subpackages
// import this package.
package policy
