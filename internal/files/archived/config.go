package archived

import (
	"context"

	"github.com/cespare/xxhash/v2"
)

// ConfigFiles are the files in the directory config of a store that its archive keeps for a restore. Users are not
// among them, because their file has secrets.
var ConfigFiles = [...]string{"topics.json", "subscriptionGroup.json", "consumerOffset.json"}

// Config has the contents of the ConfigFiles, in their order. A missing file is empty.
type Config [len(ConfigFiles)]string

func (files *Config) code(c *codec) {
	for i := range files {
		c.text(&files[i])
	}
}

// Config returns those of the [ConfigFiles] that a root has, by their names.
func (c *Client) Config(ctx context.Context, r *Root) (map[string][]byte, error) {
	if r.config == (Ref{}) {
		return nil, nil
	}
	files, err := getDescription[Config](ctx, c, r.key(configFolder, r.config), 0, toEnd)
	if err != nil {
		return nil, err
	}
	all := map[string][]byte{}
	for i, text := range files {
		if text != "" {
			all[ConfigFiles[i]] = []byte(text)
		}
	}
	return all, nil
}

// ForgetConfig makes the next call of [Draft.SetConfig] upload the files.
func (d *Draft) ForgetConfig() { d.config, d.configHash, d.IsChanged = Ref{}, 0, true }

// SetConfig uploads the files, unless they are unchanged.
func (d *Draft) SetConfig(ctx context.Context, files *Config) error {
	var fields codec
	files.code(&fields)
	hash := ID(xxhash.Sum64(fields.bytes))
	if hash == d.configHash || *files == (Config{}) {
		return nil
	}
	k := d.newKey(configFolder)
	d.config, d.configHash, d.IsChanged = k.Ref, hash, true
	return d.client.putDescription(ctx, k, files.code)
}
