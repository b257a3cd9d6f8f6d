package omma_test

import (
	"errors"
	"fmt"
	"log"

	"omma"
	"omma/ommav1"
)

func Example() {
	client, err := omma.NewClient(endpoint)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	photos := client.Collection("photos")
	if _, err := photos.Create(ctx, nil); err != nil && !errors.Is(err, omma.ErrCollectionExists) {
		log.Fatal(err)
	}
	for _, id := range []string{"cat", "rocket"} {
		if _, err := photos.Upsert(ctx, omma.NewImage{ID: id, Content: photo(id)}); err != nil {
			log.Fatal(err)
		}
	}
	page, err := photos.Search(ctx, omma.Query{Text: "a cat", K: 1})
	fmt.Println(page.IDs(), err)
	// Output: [cat] <nil>
}

func ExampleCollection_Search() {
	shop := newShop("pages")
	query := omma.Query{Image: photo("cup"), K: 1, Filter: omma.Where("price < $max", omma.Params{"max": 25})}
	for range 2 {
		page, err := shop.Search(ctx, query)
		if err != nil {
			log.Fatal(err)
		}
		for _, hit := range page.Hits {
			fmt.Println(hit.ID, hit.Attributes["price"])
		}
		query.PageToken = page.NextPageToken
	}
	// Output:
	// cup 20
	// cat 10
}

func ExampleCollection_Search_resultPage() {
	shop := newCatalog("result-page")
	page, err := shop.Search(ctx, omma.Query{
		Keywords: "dresses",
		GroupBy:  "product",
		Boosts:   []omma.Boost{omma.BoostMatching(omma.Where("stock > 0", nil)).WithWeight(0.5)},
		Facets:   []omma.Facet{{Attribute: "brand"}},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(page.Total.Count, "products, beginning with", page.Hits[0].Attributes["title"])
	for _, brand := range page.Facets[0].Values {
		fmt.Println(brand.Value, brand.Count)
	}
	// Output:
	// 3 products, beginning with Wool dress
	// Alba 2
	// Nord 1
}

func ExampleCollection_Update() {
	shop := newShop("prices")
	cup, err := shop.Get(ctx, "cup")
	if err != nil {
		log.Fatal(err)
	}
	// The ETag prevents overwriting a concurrent change.
	halve := omma.Update{ID: "cup", Set: omma.Attributes{"price": cup.Attributes["price"].(int64) / 2}, IfMatch: cup.ETag}
	_, err = shop.Update(ctx, halve)
	fmt.Println(err)
	_, err = shop.Update(ctx, halve)
	fmt.Println(errors.Is(err, omma.ErrImageChanged))
	// Output:
	// <nil>
	// true
}

func ExampleCollection_Upload() {
	shop := newShop("uploads")
	images := func(yield func(omma.NewImage) bool) {
		for id, content := range map[string][]byte{"kitten": photo("cat"), "notes": []byte("no picture")} {
			if !yield(omma.NewImage{ID: id, Content: content}) {
				return
			}
		}
	}
	for result, err := range shop.Upload(ctx, images) {
		switch {
		case errors.Is(err, omma.ErrInvalidImage):
			fmt.Println(result.ID, "skipped")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(result.ID, result.Effect)
		}
	}
	// Unordered output:
	// kitten created
	// notes skipped
}

func ExampleCollection_Events() {
	shop := newShop("events")
	if err := shop.Subscribe(ctx, omma.Subscription{Name: "bargains", Filter: omma.Where("price < 5", nil)}); err != nil {
		log.Fatal(err)
	}
	if _, err := shop.Update(ctx, omma.Update{ID: "rocket", Set: omma.Attributes{"price": 4.5}}); err != nil {
		log.Fatal(err)
	}
	// A service stores event.Cursor, and passes it in place of "" after a restart.
	for event, err := range shop.Events(ctx, "bargains", "") {
		fmt.Println(event.ImageID, event.Attributes, err)
		break
	}
	// Output: rocket map[price:4.5] <nil>
}

func ExampleAnd() {
	shop := newShop("filters")
	allowed := omma.IDs("cat", "cup")
	userFilter := "price < 15 or price > 25"
	for image, err := range shop.List(ctx, omma.ListOptions{Filter: omma.And(allowed, omma.Where(userFilter, nil))}) {
		fmt.Println(image.ID, err)
	}
	// Output: cat <nil>
}

func ExampleError() {
	_, err := client.Collection("No Name").Create(ctx, nil)
	if failure, ok := errors.AsType[*omma.Error](err); ok {
		for field := range failure.Fields {
			fmt.Println(failure.Reason, field)
		}
	}
	// Output: INVALID_ARGUMENT collection
}

func ExampleClient_Conn() {
	newShop("copies")
	duplicates := ommav1.NewDuplicateServiceClient(client.Conn())
	response, err := duplicates.SearchDuplicates(ctx, &ommav1.SearchDuplicatesRequest{Collection: "copies", Image: photo("cat")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(response.Duplicates[0].Id)
	// Output: cat
}
