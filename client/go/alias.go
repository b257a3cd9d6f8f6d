package omma

import (
	"context"

	"omma/ommav1"
)

// SetAlias creates an alias, or atomically switches it to another collection. It returns the collection that had the
// alias before, or "" if the alias is new.
func (c *Client) SetAlias(ctx context.Context, alias, collection string) (previous string, err error) {
	request := &ommav1.SetAliasRequest{Alias: alias, Collection: collection}
	response, err := ommav1.NewCollectionServiceClient(c.conn).SetAlias(ctx, request)
	return response.GetPreviousCollection(), err
}

// Aliases returns a map from aliases to collection names. It only covers collections that the API key may access.
func (c *Client) Aliases(ctx context.Context) (map[string]string, error) {
	response, err := ommav1.NewCollectionServiceClient(c.conn).ListAliases(ctx, &ommav1.ListAliasesRequest{})
	if err != nil {
		return nil, err
	}
	aliases := make(map[string]string, len(response.Aliases))
	for _, alias := range response.Aliases {
		aliases[alias.Name] = alias.Collection
	}
	return aliases, nil
}

// DeleteAlias deletes an alias, but not its collection.
func (c *Client) DeleteAlias(ctx context.Context, alias string) error {
	_, err := ommav1.NewCollectionServiceClient(c.conn).DeleteAlias(ctx, &ommav1.DeleteAliasRequest{Alias: alias})
	return err
}
