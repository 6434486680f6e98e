import type { PublishResult } from '../../../src/messaging/types.ts'
import { FaultInjector } from '../fault-injector.ts'
import { HEALTHY_LOSS } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import { DurableSubscriber, type Entry } from './durable-subscriber.ts'
import type { Scenario } from './types.ts'

/**
 * Checks that every stored publication reaches each durable subscription in order despite crashes and a full log,
 * and that a recorded acknowledgement prevents redelivery.
 */
export const durableSubscriptions: Scenario = {
  name: 'durable-subscriptions',
  async play(sim) {
    const { chance } = sim
    const nodes = 2 + chance.below(3)
    // With slow disks, a crash exposes publications that were delivered before they were synced.
    const disks = { syncLatency: [0.2, chance.pick([2, 50, 500])] as const }
    // A small log keeps its entries only because the cursors hold them.
    const limits = chance.happens(0.5) ? { retention: { messages: 64 } } : {}
    const mesh = await sim.mesh({
      nodes: Array.from({ length: nodes }, () => ({ limits })),
      disks,
      ...sim.network(HEALTHY_LOSS)
    })
    const published: { entry: Entry; durable: boolean; watched: TrackedPromise<PublishResult> }[] = []
    const counts = new Map<number, number>()
    const all = Array.from({ length: nodes }, (_, i) => i)
    /** Sync failures are enabled only after a node has started. */
    const failing = chance.pick([0, 0, 0.3])
    const restarted = new Set<string>()
    const auditors = Array.from({ length: nodes }, (_, i) => new DurableSubscriber(sim, mesh, i, restarted))
    const fail = (i: number, share: number): void => {
      mesh.disk(i).syncFailure = share
    }
    const revive = (i: number) => auditors[i]!.subscribe(storm.lifeOf(i))
    const storm = new FaultInjector(sim, mesh, {
      nodes,
      victims: all,
      together: [],
      prepare(i) {
        restarted.add(String(mesh.nodes[i]!.peerId))
        fail(i, 0)
      },
      revive
    })
    await mesh.run(Promise.all(all.map(revive)))
    await mesh.run(Promise.all(auditors.map((auditor) => auditor.ready())))

    const publish = (): void => {
      const living = all.filter((i) => storm.isUp(i))
      if (living.length === 0) return
      const publisher = chance.pick(living)
      for (const i of living) fail(i, chance.happens(0.2) ? failing : 0)
      const life = mesh.nodes[publisher]!
      const durable = chance.happens(0.8)
      const count = chance.pick([1, 1, 5, 40])
      // Assign the number once the agent exists, because order is guaranteed only within one agent's publications.
      void life.agent('publisher').then((agent) => {
        if (mesh.nodes[publisher] !== life || !storm.isUp(publisher)) return
        for (let i = 0; i < count; i++) {
          const number = counts.get(publisher) ?? 0
          counts.set(publisher, number + 1)
          const entry = { publisher, number }
          const publishing = agent.publish(`node.${publisher}`, entry, { durable })
          published.push({ entry, durable, watched: sim.watch(mesh, `publish ${publisher}/${number}`, publishing) })
        }
      })
      if (chance.happens(0.1)) {
        const i = chance.pick(living)
        void auditors[i]!.reopen(storm.lifeOf(i)).catch((error) => sim.note(mesh, `reopen ${i}: ${error}`))
      }
    }
    await storm.rage(chance.between(5_000, 20_000), publish)
    for (const i of all) fail(i, 0)
    await mesh.advance(30_000)
    const stored = published.filter(({ durable, watched }) => durable && watched.resolved)
    for (const [i, auditor] of auditors.entries()) {
      const missing = () => stored.filter(({ entry }) => !auditor.has(entry)).map(({ watched }) => watched.what)
      const details = () => ({ auditor: i, missing: missing().slice(0, 5) })
      await sim.until(mesh, 'every stored publication reaches every subscriber', () => missing().length === 0, details)
    }
  }
}
