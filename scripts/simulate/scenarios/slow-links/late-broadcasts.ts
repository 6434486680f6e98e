/**
 * A witness answers broadcasts that are still on their way to a viewer, while the wall clocks differ and jump. The viewer
 * gets the answer after those broadcasts, or raises `causal-gap`. Clocks that merely differ raise no event.
 */

import type { Agent } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'

const VIEWER = 1
const CAUSAL = { ordering: 'causal' } as const
const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
/** Publications on this many topics leave no room for an earlier broadcast to linger. */
const OTHER_TOPICS = Array.from({ length: 9 }, (_, i) => `other-${i}`)
/** The largest initial error of a clock, and its largest jump. */
const SKEW_MS = 20_000
/** Longer than it takes to join the channels, and than the interval of routine checks. */
const QUIET_MS = 12_000

interface Cast {
  readonly camera: Agent
  readonly witness: Agent
  readonly seen: { byViewer: string[]; byWitness: number; gaps: string[] }
}

async function start(mesh: Mesh): Promise<Cast> {
  const seen: Cast['seen'] = { byViewer: [], byWitness: 0, gaps: [] }
  const camera = await mesh.nodes[0]!.agent('camera')
  const viewer = await mesh.nodes[VIEWER]!.agent('viewer', { receive: () => void seen.byViewer.push('answer') })
  const witness = await mesh.nodes[2]!.agent('witness')
  follow(viewer.subscribe('frames', AT_MOST_ONCE), () => seen.byViewer.push('frame'))
  follow(witness.subscribe('frames', AT_MOST_ONCE), () => seen.byWitness++)
  follow(mesh.nodes[VIEWER]!.events(), (event) => event.kind === 'causal-gap' && seen.gaps.push(event.reason))
  for (const agent of [camera, witness]) for (const topic of OTHER_TOPICS) agent.subscribe(topic, AT_MOST_ONCE)
  await mesh.advance(QUIET_MS)
  return { camera, witness, seen }
}

function follow<T>(items: AsyncIterable<T>, take: (item: T) => unknown): void {
  void (async () => {
    for await (const item of items) take(item)
  })().catch(() => {})
}

/** Publishes about `bytes`, and lets the witness answer. `disturb` runs between the steps. */
async function exchange(sim: SimulationRun, mesh: Mesh, cast: Cast, bytes: number, disturb: () => void): Promise<void> {
  const { chance } = sim
  const { camera, witness, seen } = cast
  const frames = chance.pick([1, 3, 10])
  Object.assign(seen, { byViewer: [], byWitness: 0, gaps: [] })
  disturb()
  for (let i = 0; i < frames; i++) {
    const frame = Uint8Array.from({ length: bytes / frames }, () => chance.below(256))
    await mesh.run(camera.publish('frames', frame, CAUSAL))
  }
  sim.messages += frames
  await sim.until(mesh, 'the witness gets every broadcast', () => seen.byWitness === frames)
  if (chance.happens(0.8)) for (const topic of OTHER_TOPICS) await mesh.run(witness.publish(topic, 0, CAUSAL))
  disturb()
  await mesh.advance(chance.between(0, 8_000))
  await mesh.run(witness.send('viewer', null, { ...CAUSAL, ...AT_MOST_ONCE }))
  await sim.until(mesh, 'the viewer gets every message', () => seen.byViewer.length > frames)
  disturb()
  await mesh.advance(QUIET_MS)
  sim.must(seen.byViewer.at(-1) === 'answer' || seen.gaps.length > 0, 'an overtaken broadcast is reported', seen)
}

export const lateBroadcasts: Scenario = {
  name: 'slow-link-order',
  async play(sim) {
    const { chance } = sim
    const options = { limits: { directFanout: 0 }, overlay: { type: chance.pick(['full-mesh', 'hyparview'] as const) } }
    const mesh = await sim.mesh({ nodes: [options, options, options], latency: [0.1, 0.5] })
    const shiftClock = (i: number): void => mesh.shiftClock(i, chance.between(-SKEW_MS, SKEW_MS))
    const latency = chance.between(1, 300)
    for (const i of mesh.nodes.keys()) shiftClock(i)
    mesh.setLink(VIEWER, { bandwidth: chance.between(32_000, 64_000), latency: [latency, latency] })
    // A packet that seems older than its receiver is fetched again, which really does take time.
    await mesh.advance(2 * SKEW_MS)
    const cast = await start(mesh)
    for (let round = 0; round < 2; round++) {
      await exchange(sim, mesh, cast, 30, () => {})
      sim.must(cast.seen.gaps.length === 0, 'a prompt broadcast is not reported', cast.seen)
    }
    for (let round = 0; round < 3; round++) {
      await exchange(sim, mesh, cast, chance.between(150_000, 500_000), () => {
        if (chance.happens(0.6)) return
        sim.faults++
        shiftClock(chance.pick([0, 0, VIEWER]))
      })
    }
  }
}
