// Package accounts has the bodies of the requests about users and their permissions, for the broker and the tool.
// Source: UserInfo, AclInfo.
package accounts

// User is a user in requests and answers. A request leaves the members that are empty as they are.
type User struct {
	Username   string `json:"username"`
	Password   string `json:"password,omitempty"`
	UserType   string `json:"userType"`
	UserStatus string `json:"userStatus"`
}

// ACL has the entries of a user in requests and answers.
type ACL struct {
	Subject  string   `json:"subject"` // SubjectPrefix and the name of the user
	Policies []Policy `json:"policies"`
}

// SubjectPrefix precedes the name of a user in the requests about entries.
const SubjectPrefix = "User:"

// NewACL returns the entries of a user in one policy.
func NewACL(user string, entries []Entry) ACL {
	return ACL{SubjectPrefix + user, []Policy{{CustomPolicy, entries}}}
}

// Entries returns the entries of all policies.
func (a *ACL) Entries() (all []Entry) {
	for _, p := range a.Policies {
		all = append(all, p.Entries...)
	}
	return all
}

// Policy is a list of entries.
type Policy struct {
	PolicyType string  `json:"policyType"`
	Entries    []Entry `json:"entries"`
}

// CustomPolicy is the only type of policy that mqadmin creates.
const CustomPolicy = "Custom"

// Entry allows or denies actions on a resource.
type Entry struct {
	Resource  string   `json:"resource"`
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps"`
	Decision  string   `json:"decision"`
}
