/**
 * Repeats the experiments of the HyParView and Plumtree papers with the production state machines, and compares the
 * results.
 */

import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { Broadcasts, type Reach } from './broadcasts.ts'
import { Graph } from './graph.ts'
import { Swarm, type SwarmNode } from './swarm.ts'

/**
 * Published results for 10,000 nodes, from secondary sources: HyParView, DSN 2007, section 5; Plumtree, SRDS 2007,
 * section 4.
 */
const PAPER = {
  hops: 'paper: an overlay 8 to 9 hops wide (Plumtree)',
  flood: 'paper: 3, at a fanout of 4 (Plumtree, figure 2a)',
  redundancy: 'paper: 0 for most (Plumtree, figure 2a)',
  reliability: 'paper: about 100 % (HyParView)'
}
/** The papers' parameters that differ from the node defaults. */
const NEIGHBOURS = 5
const OPTIONS = { overlay: { activeView: NEIGHBOURS }, even: true }
/** Percentages of nodes that fail at once. */
const FAILURES = [30, 50, 80]
/** Interval between joins, and time allowed for shuffling, in ms. */
const JOINS = 1
const STABLE = 30_000
/** Number of broadcasts after a failure, and their interval in ms. */
const BROADCASTS = 20
const GAP = 500
/** Time for a broadcast to reach every node, including timeouts, in ms. */
const SPREAD = 5_000

export const hyparview10000: Scenario = { name: 'hyparview-10000', play: (sim) => compare(sim, 10_000) }
export const hyparview1000: Scenario = { name: 'hyparview-1000', play: (sim) => compare(sim, 1_000) }

export async function compare(sim: SimulationRun, size: number): Promise<void> {
  const began = performance.now()
  const broadcasts = new Broadcasts()
  const swarm = new Swarm(sim.chance, broadcasts, OPTIONS)
  const experiment = new Experiment(sim, swarm, broadcasts)
  fill(sim, swarm, size)
  experiment.stable()
  for (const share of FAILURES) {
    experiment.fail(share)
    fill(sim, swarm, size)
  }
  const { heapUsed, rss } = process.memoryUsage()
  const memory = `${(heapUsed / 2 ** 20).toFixed(0)} MiB of heap, ${(rss / 2 ** 20).toFixed(0)} resident`
  const took = `${((performance.now() - began) / 1_000).toFixed(1)} s for ${(swarm.now / 60_000).toFixed(1)} min`
  sim.figures.push(`${size} nodes: ${took}, ${memory}`)
  sim.include({ messages: experiment.count, faults: experiment.faults, elapsed: swarm.now, trace: [] })
}

/** Adds nodes one at a time, each through an existing node. */
function fill(sim: SimulationRun, swarm: Swarm, size: number): void {
  const live = swarm.live
  while (live.length < size) {
    live.push(swarm.start(live.length === 0 ? undefined : sim.chance.pick(live)))
    swarm.run(JOINS)
  }
  swarm.run(STABLE)
  sim.must(new Graph(swarm.live).components.length === 1, 'the overlay is connected')
}

class Experiment {
  readonly #sim: SimulationRun
  readonly #swarm: Swarm
  readonly #broadcasts: Broadcasts
  count = 0
  faults = 0

  constructor(sim: SimulationRun, swarm: Swarm, broadcasts: Broadcasts) {
    this.#sim = sim
    this.#swarm = swarm
    this.#broadcasts = broadcasts
  }

  /** Uses one source, as in the papers. The first broadcast builds its tree. */
  stable(): void {
    const { chance } = this.#sim
    const graph = new Graph(this.#swarm.nodes)
    const source = chance.pick(this.#swarm.nodes)
    const [first] = this.#send(source, 1, SPREAD)
    const rest = this.#send(source, 5, SPREAD)
    const others = this.#swarm.live.length - 1
    const reached = mean(rest.map((reach) => reach.deliveries / others))
    const redundancy = mean(rest.map(redundancyOf))
    this.#sim.must(reached === 1, 'a broadcast reaches every node', { reached })
    this.#sim.must(redundancy < 0.01, 'the broadcast tree is stable, with almost no duplicates', { redundancy })
    // Expected values for a random regular graph (Newman, Strogatz and Watts, 2001).
    const clustering = `a random graph: ${(NEIGHBOURS / others).toFixed(4)}`
    const path = `a random graph: about ${(Math.log(others) / Math.log(NEIGHBOURS - 1)).toFixed(1)}`
    this.#tell('clustering coefficient', graph.clustering.toFixed(4), clustering)
    this.#tell('mean shortest path, hops', graph.pathFrom(this.#swarm.nodes.slice(0, 20)).toFixed(1), path)
    const [hops, ms] = [mean(rest.map(({ hops }) => hops)), mean(rest.map(({ took }) => took))]
    this.#tell('last delivery, hops', `${hops.toFixed(1)}, after ${ms.toFixed(0)} ms`, PAPER.hops)
    this.#tell('redundancy (RMR) of the first broadcast', redundancyOf(first!).toFixed(2), PAPER.flood)
    this.#tell('redundancy (RMR) of later broadcasts', redundancy.toFixed(2), PAPER.redundancy)
    this.#tell('reliability', percent(reached), PAPER.reliability)
  }

  fail(share: number): void {
    const { chance } = this.#sim
    const doomed = chance.shuffled(this.#swarm.live).slice(0, Math.floor((this.#swarm.live.length * share) / 100))
    this.faults += doomed.length
    this.#swarm.crash(doomed)
    const others = this.#swarm.live.length - 1
    const reaches = this.#send(undefined, BROADCASTS, GAP)
    const reached = reaches.map((reach) => reach.deliveries / others)
    const whole = reached.findLastIndex((part) => part < 1) + 1
    this.#sim.must(whole < BROADCASTS, 'broadcasts reach every node again', { share, reached })
    const took = `the first took ${reaches[0]!.took} ms, the last ${reaches.at(-1)!.took}`
    const figures = `${percent(mean(reached))}, complete from broadcast ${whole + 1}; ${took}`
    this.#tell(`reliability after ${share} % fail`, figures, PAPER.reliability)
  }

  /** Broadcasts from `source`, or from varying nodes if it is undefined, then waits for delivery. */
  #send(source: SwarmNode | undefined, count: number, gap: number): Reach[] {
    const ids = Array.from({ length: count }, () => `m${this.count++}`)
    for (const id of ids) {
      this.#broadcasts.begin(id, this.#swarm.now)
      this.#swarm.publish(source ?? this.#sim.chance.pick(this.#swarm.live), id)
      this.#swarm.run(gap)
    }
    this.#swarm.run(SPREAD)
    const reaches = ids.map((id) => this.#broadcasts.reach(id))
    for (const id of ids) this.#broadcasts.forget(id)
    return reaches
  }

  #tell(what: string, ours: string, other: string): void {
    this.#sim.figures.push(`${what.padEnd(42)}${ours.padEnd(68)}${other}`)
  }
}

/** Relative message redundancy: transmissions per delivery, minus 1. */
function redundancyOf({ pushes, deliveries }: Reach): number {
  return pushes / deliveries - 1
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length
}

function percent(share: number): string {
  return `${(100 * share).toFixed(share === 1 ? 0 : 2)} %`
}
