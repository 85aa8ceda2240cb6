//! The faults of the demo, under every protocol, and what the check makes of them.

use super::{assert_has, demo, every_protocol};

/// A member that is cut off or stopped misses a write, and gets it when the fault ends.
#[test]
fn every_protocol_can_be_cut_and_stopped() {
    for flags in every_protocol() {
        let (shell, _) = demo(&flags);
        let stale_read = "synod get seat --member m3 --consistency eventual --print-value-only";
        shell.run("synod put seat free --command-timeout 2m");
        shell.run_until_it_prints(stale_read, "free");
        assert_has(&shell.run("synod demo cut M3"), "m3 is cut off from its peers");
        shell.run("synod put seat sold --command-timeout 2m");
        assert_eq!(shell.run(stale_read), "free\n", "{flags}");
        shell.fail("synod get seat --member m3");
        assert_has(&shell.run("synod demo check"), "not linearizable");
        shell.run("synod demo heal");
        shell.run_until_it_prints(stale_read, "sold");

        assert_has(&shell.run("synod demo stop m3"), "m3 has stopped.");
        assert_has(&shell.fail(stale_read), "`synod demo start m3` starts it again");
        shell.run("synod put seat resold --command-timeout 2m");
        assert_has(&shell.run("synod demo start m3"), "m3 is running again");
        shell.run_until_it_prints(stale_read, "resold");
    }
}

/// `leader` names the current leader, commands avoid that member, and the demo is still found when
/// no member runs.
#[test]
fn the_leader_and_all_members_can_be_stopped() {
    let (shell, _) = demo("");
    shell.run("synod put seat free");
    let cut = shell.run("synod demo cut leader");
    assert_has(&cut, "is the new leader");
    let former = cut.split(' ').next().unwrap();
    shell.run("synod put seat sold");
    assert_has(
        &shell.fail(&format!("synod put seat lost --member {former}")),
        "Nothing was written",
    );
    assert_has(&shell.run("synod demo stop leader"), "there is no quorum");
    assert_has(&shell.fail("synod demo stop leader"), "no member is the leader now");
    assert_has(&shell.run("synod demo stop m1,m2 m3"), "No member is running.");
    assert_has(&shell.fail("synod get seat"), "all members of the demo are stopped");
    shell.run("synod demo heal");
    assert_eq!(shell.run("synod get seat --print-value-only"), "sold\n");
    assert!(shell.run("synod demo check").starts_with("linearizable\n"));
}

/// A linearizable read at a delayed member takes at least the round trip to the leader.
#[test]
fn a_delay_slows_a_member_down() {
    let (shell, _) = demo("");
    assert_has(&shell.run("synod demo delay m3 300ms"), "take 300ms in each direction");
    assert_has(&shell.run("synod demo status"), "delayed by 300ms");
    let began = std::time::Instant::now();
    shell.run("synod get seat --member m3 --command-timeout 1m");
    assert!(began.elapsed().as_millis() >= 600);
}

/// More liars than PBFT tolerates agree with each other, and the proxy believes them.
#[test]
fn too_many_liars_fool_the_proxy() {
    let (shell, _) = demo("--protocol pbft");
    shell.run("synod put order attack");
    assert_has(&shell.run("synod demo lie m1 m2 m3"), "3 liars can fool it");
    assert_eq!(shell.run("synod get order --member proxy --print-value-only"), "forged\n");
    shell.run("synod demo heal");
    assert_eq!(shell.run("synod get order --member proxy --print-value-only"), "attack\n");
}

/// A proxy's token covers nothing, so the session must not rely on it at a member.
#[test]
fn a_session_holds_between_the_proxy_and_a_member() {
    let (shell, _) = demo("--protocol pbft");
    shell.run("synod put seat free && synod demo cut m4");
    shell.run("synod put seat sold --member proxy --session alice");
    let read =
        "synod get seat --member m4 --session alice --consistency sequential --print-value-only";
    shell.run("synod get seat --member m4 --session alice --consistency eventual");
    assert_has(&shell.fail(read), "must not go back in time");
    shell.run("synod demo heal");
    assert_eq!(shell.run(read), "sold\n");
    shell.run("synod demo cut m4");
    assert_eq!(shell.run(read), "sold\n", "the session has a token of a member again");
}

#[test]
fn with_authentication_the_demo_says_what_it_cannot_see() {
    let (shell, _) = demo("");
    shell.run("synod user add root:secret && synod user grant-role root root && synod auth enable");
    shell.run_until_it_prints("synod demo heal", "Authentication is enabled");
    assert_has(&shell.run("synod demo cut m3"), "cannot see how the members react");
    assert_has(&shell.fail("synod demo stop leader"), "cannot ask who leads");
}

/// Values from before the recording accuse nobody, and still count as older than every recorded
/// write.
#[test]
fn the_check_knows_earlier_values_and_its_own_limits() {
    let (shell, _) = demo("");
    assert_has(&shell.run("synod demo check"), "nothing to check yet");
    // The check knows no writes of transactions, so this value has no recorded writer.
    shell.run(
        "printf '\\nput seat free\\n\\n\\n' | synod txn && synod demo forget && synod get seat",
    );
    assert!(shell.run("synod demo check").starts_with("linearizable\n"));

    shell.run("synod demo cut m3 && synod put seat sold --session alice");
    shell.run("synod get seat --member m3 --session alice --consistency eventual");
    let while_cut = shell.run("synod demo check");
    assert!(while_cut.starts_with("not causally consistent\n"), "{while_cut}");
    assert_has(&while_cut, "eventually consistent    unknown");
    let healed = shell.run("synod demo heal >/dev/null && synod demo check");
    assert!(healed.starts_with("eventually consistent, but not causally consistent\n"), "{healed}");
    let (_, exported) =
        crate::common::ended(&mut shell.command("synod demo history | synod check -"));
    assert_has(&exported, "not causally consistent");

    shell.run("synod del s --prefix && synod get s --prefix");
    let incomplete = shell.run("synod demo check");
    assert_has(&incomplete, "Not checked: seat.");
    assert_has(&incomplete, "Not checked: 1 of the reads.");
    let load = "synod bench load put --seconds 1 --warmup 0 --connections 1 --streams 20 --keys 5";
    shell.run_until_it_prints(&format!("{load}; synod demo check"), "The history is full");
    assert!(shell.run("synod demo history").lines().count() <= 1001);
}

#[test]
fn wrong_actions_are_explained() {
    let (shell, _) = demo("--protocol paxos");
    for (line, expected) in [
        ("synod demo cut m4", "this demo has m1, m2 and m3"),
        ("synod demo cut leader", "paxos has no leader"),
        ("synod demo cut m1 m2 m3", "leave at least one member out"),
        ("synod demo lie m1", "synod demo --protocol pbft"),
        ("synod demo delay m1 500", "such as 300ms or 2s"),
        ("synod demo delay m1 1h", "up to 5s"),
        ("synod demo --protocol pbft cut m1", "acts on a running one"),
        ("synod get seat --member m9", "expected m1, m2, m3"),
        ("synod get seat --session ../x", "a name such as alice"),
    ] {
        assert_has(&shell.fail(line), expected);
    }
    assert_eq!(shell.run("synod demo status").matches("healthy").count(), 3);
}

/// A pair survives any one fault of a member, the link or the witness, but not two.
#[test]
fn a_pair_and_its_witness_can_be_broken() {
    let (shell, _) = demo("--members 2 --witness");
    for (fault, expected) in [
        ("cut m1", "lets m2 decide alone"),
        ("cut link", "decide alone"),
        ("stop witness", "a quorum without the witness"),
    ] {
        assert_has(&shell.run(&format!("synod demo {fault}")), expected);
        shell.run("synod put seat sold");
        shell.run("synod demo heal");
    }
    assert_has(&shell.run("synod demo stop witness,m2"), "there is no quorum");
    assert_has(&shell.run("synod demo start witness"), "lets m1 decide alone");
    shell.run("synod demo stop m1");
    assert_has(&shell.run("synod demo start m2"), "m1 has decided alone");
    shell.fail("synod get seat");
    shell.run("synod demo heal");
    assert!(shell.run("synod demo check").starts_with("linearizable\n"));
}
