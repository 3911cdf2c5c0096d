package protocol

// Kinds of expressions. The empty kind means tags. Source: ExpressionType.
const (
	ByTags = "TAG"
	BySQL  = "SQL92"
)

// Expression is the part of a subscription that selects messages.
type Expression struct{ Kind, Text string }

// IsTags reports whether the text is a list of tags.
func (e Expression) IsTags() bool { return e.Kind == "" || e.Kind == ByTags }
