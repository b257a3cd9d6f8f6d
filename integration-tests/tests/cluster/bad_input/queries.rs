//! Tests invalid queries and filters.

use anyhow::{Context, Result};
use omma_client::query::with_fields;
use omma_common::error::Reason;
use omma_integration_tests::client::by_vector;
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;

#[tokio::test(flavor = "multi_thread")]
async fn invalid_queries_are_rejected_with_field_path() -> Result<()> {
    use Reason::{InvalidArgument, InvalidEmbedding};
    let client = Cluster::shared().await?.client()?;
    client.create("bad-queries", Some(4)).await?;
    let vector = |values: &[f32]| Some(by_vector(values));
    let good = Query {
        target: vector(&[1.0, 0.0, 0.0, 0.0]),
        k: 1,
        ..Default::default()
    };
    let with_target = |target| Query { target, ..good.clone() };
    let cases = [
        (with_target(None), InvalidArgument, "query"),
        (with_target(vector(&[1.0; 3])), InvalidEmbedding, "query.embedding"),
        (with_target(vector(&[f32::NAN; 4])), InvalidEmbedding, "query.embedding"),
        (with_target(vector(&[0.0; 4])), InvalidEmbedding, "query.embedding"),
        (
            with_target(Some(Target::ImageId(String::new()))),
            InvalidArgument,
            "query.image_id",
        ),
        (
            with_target(Some(Target::ImageId("x".repeat(257)))),
            InvalidArgument,
            "query.image_id",
        ),
        (
            Query {
                targets: vec![WeightedTarget::default()],
                ..with_target(None)
            },
            InvalidArgument,
            "query.targets[0]",
        ),
        (
            Query {
                targets: vec![WeightedTarget::default()],
                ..good.clone()
            },
            InvalidArgument,
            "query.targets",
        ),
        (
            with_fields(good.clone(), [("other", 1.0)]),
            Reason::FieldNotFound,
            "query.fields[0].name",
        ),
        (
            with_fields(good.clone(), [("default", 0.0)]),
            InvalidArgument,
            "query.fields[0].weight",
        ),
        (
            Query {
                k: 1001,
                ..good.clone()
            },
            InvalidArgument,
            "query.k",
        ),
        (
            Query {
                k: u32::MAX,
                ..good.clone()
            },
            InvalidArgument,
            "query.k",
        ),
        (
            Query {
                min_relevance: Some(-0.1),
                ..good.clone()
            },
            InvalidArgument,
            "query.min_relevance",
        ),
        (
            Query {
                min_relevance: Some(f32::NAN),
                ..good.clone()
            },
            InvalidArgument,
            "query.min_relevance",
        ),
        (
            Query {
                min_score: Some(1.5),
                ..good.clone()
            },
            InvalidArgument,
            "query.min_score",
        ),
        (
            Query {
                min_score: Some(f32::NAN),
                ..good.clone()
            },
            InvalidArgument,
            "query.min_score",
        ),
    ];
    let filter_cases = bad_filters().map(|(filter, field)| {
        (
            Query {
                filter: Some(filter),
                ..good.clone()
            },
            InvalidArgument,
            field,
        )
    });
    let request = |query| SearchRequest {
        collection: "bad-queries".to_owned(),
        query,
        ..Default::default()
    };

    for (query, reason, field) in cases.into_iter().chain(filter_cases) {
        let description = format!("{query:?}");
        let outcome = client.searches().search(request(Some(query))).await;
        let rejection =
            Rejection::from_result(outcome).with_context(|| description[..description.len().min(200)].to_owned())?;
        rejection.check(reason, field)?;
    }

    Rejection::from_result(client.searches().search(request(None)).await)?.check(InvalidArgument, "query")?;
    let invalid_request = SearchRequest {
        consistency: 99,
        ..request(Some(good.clone()))
    };
    Rejection::from_result(client.searches().search(invalid_request).await)?.check(InvalidArgument, "consistency")?;
    let token = SessionToken { value: vec![9, 9, 9] };
    let invalid_request = SearchRequest {
        session_tokens: vec![token],
        ..request(Some(good.clone()))
    };
    Rejection::from_result(client.searches().search(invalid_request).await)?
        .check(InvalidArgument, "session_tokens")?;
    for n in [0, 65] {
        let queries = vec![good.clone(); n];
        let request = BatchSearchRequest {
            collection: "bad-queries".to_owned(),
            queries,
            ..Default::default()
        };
        Rejection::from_result(client.searches().batch_search(request).await)?.check(InvalidArgument, "queries")?;
    }
    Ok(())
}

/// Returns invalid filters, each with the field path that its error must name.
fn bad_filters() -> [(Filter, &'static str); 9] {
    use omma_proto::v1::filter::Condition;
    let value = |n| AttributeValue {
        kind: Some(attribute_value::Kind::IntegerValue(n)),
    };
    let exists = |name: &str| {
        Filter::from(Condition::Exists(ExistsCondition {
            attribute: name.to_owned(),
        }))
    };
    let equals = |value| {
        Filter::from(Condition::Equals(EqualsCondition {
            attribute: "a".to_owned(),
            value,
        }))
    };
    let all_of = |filters| Filter::from(Condition::AllOf(FilterList { filters }));
    let values = (0..10_001).map(value).collect();
    let list = attribute_value::Kind::StringListValue(StringList::default());
    let deep = (0..8).fold(exists("a"), |inner, _| Filter::from(Condition::Not(Box::new(inner))));
    [
        (Filter::default(), "query.filter"),
        (exists(""), "query.filter.exists.attribute"),
        (equals(None), "query.filter.equals.value"),
        (
            equals(Some(AttributeValue { kind: Some(list) })),
            "query.filter.equals.value",
        ),
        (
            Filter::from(Condition::In(InCondition {
                attribute: "a".to_owned(),
                values,
            })),
            "query.filter.in.values",
        ),
        (
            Filter::from(Condition::Range(RangeCondition {
                attribute: "a".to_owned(),
                ..Default::default()
            })),
            "query.filter.range",
        ),
        (
            all_of(vec![exists("a"), Filter::default()]),
            "query.filter.all_of.filters[1]",
        ),
        (all_of(vec![exists("a"); 64]), "query.filter"),
        (deep, "query.filter.not.not.not.not.not.not.not.not"),
    ]
}
