/**
 * Repeats a difficult fault sequence with varying hosts and timing. Random faults would need thousands of seeds to
 * produce it.
 */

import type { Cluster } from './cluster.ts'
import type { FaultProfile } from './fault-profile.ts'
import type { Host } from './host.ts'

/** A fault script. It yields the ms to wait between steps. */
type FaultScript = Generator<number, void>

/** Election attempts, 5 ms apart, before a script continues anyway. */
const ATTEMPTS = 80

export class ScriptedFaults {
  readonly #cluster: Cluster
  #over = false

  constructor(cluster: Cluster, profile: Exclude<FaultProfile, 'mixed'>) {
    this.#cluster = cluster
    const { chance, network, hosts } = cluster
    network.slowest = chance.pick([4, 10])
    for (const host of hosts) host.slowest = chance.pick([2, 8])
    const stories = { 'disputed entry': disputedEntry, 'stale leader': staleLeader, 'forgotten vote': forgottenVote }
    this.#tell(() => stories[profile](cluster), undefined)
  }

  stop(): void {
    this.#over = true
  }

  #tell(begin: () => FaultScript, story: FaultScript | undefined): void {
    if (this.#over) return
    if (story === undefined) this.#cluster.faults++
    const now = story ?? begin()
    const { value, done } = now.next()
    this.#cluster.after(done === true ? 1 : value!, () => this.#tell(begin, done === true ? undefined : now))
  }
}

/** An entry from an earlier term reaches a majority, yet the next leader may lack it (thesis, figure 3.7). */
function* disputedEntry(cluster: Cluster): FaultScript {
  const { chance, network } = cluster
  const [first, second, third, fourth, rival] = chance.shuffled(cluster.hosts) as [Host, Host, Host, Host, Host]
  yield* healAll(cluster)
  yield* elected(first)
  network.only([first, second])
  cluster.propose(first)
  const disputed = first.status?.last ?? 0
  yield chance.between(10, 40)
  first.crash()
  network.only([rival, third, fourth])
  yield* elected(rival)
  network.only([])
  yield chance.between(5, 20)
  rival.crash()
  first.start()
  network.only([first, second, third])
  yield* elected(first)
  for (let ms = 0; ms < 60; ms++) {
    const { followers } = first.status!
    if (followers.some(({ peer, match }) => peer === third.id && match >= disputed)) break
    yield 1
  }
  first.crash()
  rival.start()
  network.only([rival, third, fourth])
  yield* elected(rival)
  yield chance.between(10, 60)
}

/** A leader receives reads without knowing that it has been replaced. */
function* staleLeader(cluster: Cluster): FaultScript {
  const { chance, network, hosts } = cluster
  const [leader, heir] = chance.shuffled(hosts) as [Host, Host]
  yield* healAll(cluster)
  yield* elected(leader)
  yield chance.between(30, 100)
  if (chance.happens(0.5)) leader.handle({ kind: 'transfer', to: heir.id })
  yield chance.between(1, 20)
  for (const { id } of hosts) network.cut(id, leader.id)
  yield* elected(heir)
  for (let i = 0; i < 20; i++) {
    if (i % 4 === 0) cluster.propose(heir)
    cluster.read(leader)
    yield 5
  }
}

/** A voter crashes just after voting, and gets another vote request after its restart. */
function* forgottenVote(cluster: Cluster): FaultScript {
  const { chance, network } = cluster
  const [first, second, voter] = chance.shuffled(cluster.hosts) as [Host, Host, Host]
  yield* healAll(cluster)
  // Wait until no follower still recognises a leader.
  network.only([])
  yield 250
  network.only([first, voter])
  network.join(second, voter)
  const { term } = voter.status!
  first.handle({ kind: 'campaign' })
  second.handle({ kind: 'campaign' })
  for (let ms = 0; ms < 60 && voter.status!.term === term; ms++) yield 1
  yield chance.between(0, 12)
  voter.crash()
  yield 1
  voter.start()
  yield chance.between(50, 200)
}

/**
 * A partition separates the new voters from the other hosts as a change begins. Both sides then try to commit and to
 * elect a leader (thesis 4.3). The group must be settled, or the leader refuses the change.
 */
export function* splitChange(cluster: Cluster, leader: Host): FaultScript {
  const { chance, network, hosts } = cluster
  const voters = chance.shuffled(hosts).slice(0, 1 + chance.below(Math.ceil(hosts.length / 2)))
  const others = hosts.filter((host) => host !== leader && !voters.includes(host))
  cluster.faults++
  network.only([leader, ...voters])
  for (const a of others) for (const b of others) network.join(a, b)
  leader.handle({ kind: 'reconfigure', target: { voters: voters.map(({ id }) => id), learners: [] } })
  yield chance.between(20, 100)
  leader.crash()
  leader.start()
  yield* elected(chance.pick(voters))
  for (const host of cluster.leaders()) cluster.propose(host)
  yield chance.between(20, 100)
  yield* healAll(cluster)
}

function* healAll({ hosts, network }: Cluster): FaultScript {
  network.heal()
  for (const host of hosts) if (host.raft === undefined) host.start()
  yield 20
}

function* elected(host: Host): FaultScript {
  for (let i = 0; i < ATTEMPTS && host.status?.role !== 'leader'; i++) {
    if (host.status?.role === 'follower') host.handle({ kind: 'campaign' })
    yield 5
  }
}
