package manualtest

// Block is what stands between two fences.
type Block struct {
	Language string
	Lines    []string
	Commands bool
	NotRun   bool // it has the mark
}

// Blocks returns the blocks of any Markdown text, such as a page of an earlier release.
func Blocks(text string) ([]Block, error) {
	parsed, err := parse(text)
	var all []Block
	for _, b := range parsed {
		all = append(all, Block{Language: b.language, Lines: b.lines, Commands: b.hasCommands(), NotRun: b.notRun != ""})
	}
	return all, err
}
