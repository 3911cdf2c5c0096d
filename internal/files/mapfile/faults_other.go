//go:build !linux

package mapfile

// FaultsEachPage calls touch. Only Linux has large folios.
func FaultsEachPage(_ int64, touch func()) bool {
	touch()
	return true
}
