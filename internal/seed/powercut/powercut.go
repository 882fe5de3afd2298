// Package powercut simulates, for tests, what a power cut can leave of a file that was being appended to.
//
// Synced bytes survive. Of the unsynced bytes, the first few sectors may survive, and the rest is missing or reads as zeros.
// Sectors that reach the disk out of order, and lost directory entries, are not modelled.
package powercut

import (
	"math/rand/v2"
	"slices"
)

const sectorSize = 512

// PossibleContents returns the contents that a file may have after a power cut. content is all that was written to the file, and synced is
// how many of those bytes had been synced. The surviving data ends at synced, or at any later sector boundary. For each possible end,
// Images returns three versions: one cut off there, one padded with zeros to the full size, and one padded part of the way.
func PossibleContents(random *rand.Rand, content []byte, synced int) (images [][]byte) {
	for end := synced; end < len(content); end += sectorSize - end%sectorSize {
		lost := len(content) - end
		for _, zeros := range []int{0, lost, 1 + random.IntN(lost)} {
			images = append(images, slices.Concat(content[:end], make([]byte, zeros)))
		}
	}
	return append(images, content)
}
