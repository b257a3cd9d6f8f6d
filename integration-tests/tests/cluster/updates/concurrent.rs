//! Tests concurrent updates, and updates during faults.

use futures::future::try_join_all;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn updates_of_one_image_all_survive_and_see_each_other() -> Result<()> {
    const WRITERS: i64 = 24;
    let (cluster, omma) = &start(ClusterOptions::single("concurrent_updates"), 2).await?;
    let has_all = (0..WRITERS)
        .map(|n| format!("a{n} = {n}"))
        .collect::<Vec<_>>()
        .join(" and ");
    let write_all = |id| {
        try_join_all((0..WRITERS).map(move |n| update(omma, attribute_update(id, [(format!("a{n}"), integer(n))]))))
    };
    write_all("0").await?;
    subscribe(omma, &has_all).await?;
    write_all("1").await?;
    ensure!(
        count(cluster, &has_all).await? == 2 && events(omma).await?.len() == 1,
        "only the last update makes it match"
    );

    let condition = Some(filter::parse("not exists(buyer)")?);
    let buy = |n| {
        update(
            omma,
            AttributeUpdate {
                condition: condition.clone(),
                ..attribute_update("0", [("buyer", integer(n))])
            },
        )
    };

    let mut outcomes = try_join_all((0..WRITERS).map(buy)).await?;
    outcomes.retain(|outcome| *outcome != Err(Some(Reason::ConditionNotMet)));
    ensure!(outcomes == [Ok(WriteEffect::Updated)], "{outcomes:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_that_requires_its_negated_attribute_is_accepted_while_the_attribute_comes_and_goes() -> Result<()> {
    const JOB_COUNT: i64 = 60;
    let (_cluster, omma) = &start(ClusterOptions::single("negation_during_updates"), 1).await?;
    let toggle_attribute = async {
        loop {
            let removal = AttributeUpdate {
                id: "0".into(),
                remove: vec!["rank".into()],
                ..Default::default()
            };
            for change in [attribute_update("0", [("rank", integer(1))]), removal] {
                ensure!(update(omma, change).await? == Ok(WriteEffect::Updated));
            }
        }
    };
    let run_jobs = async {
        for n in 0..JOB_COUNT {
            update_matching(omma, "not rank > 5 and exists(rank)", "seen", integer(n)).await?;
        }
        Ok(())
    };

    tokio::select! {
        result = toggle_attribute => result,
        result = run_jobs => result,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_reaches_each_image_once_while_slots_move_and_a_node_dies() -> Result<()> {
    let (cluster, omma) = &start(ClusterOptions::named("update_job"), 2000).await?;
    subscribe(omma, "exists(sale)").await?;
    let request = SetGroupCountRequest {
        group_count: 2,
        ..Default::default()
    };
    cluster.client()?.cluster().set_group_count(request).await?;
    let kill = async {
        while count(cluster, "exists(sale)").await? == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        cluster.kill(0).and_then(|()| cluster.restart(0))
    };
    let (job, ()) = tokio::try_join!(update_matching(omma, "n >= 100", "sale", integer(1)), kill)?;
    ensure!(job.done_count == 1900, "{job:?}");
    ensure!(events(omma).await?.len() == 1900);
    ensure!(count(cluster, "sale = 1 and n >= 100").await? == 1900 && count(cluster, "sale = 1").await? == 1900);
    Ok(())
}
