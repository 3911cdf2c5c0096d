package layout

// Clock returns the file in which retention keeps its doubts about the clock. Most stores have none.
func (s Store) Clock() string { return s.in("warmlog/clock") }
