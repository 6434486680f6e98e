/** Draws the hosts of a run, their bootstrap lists and what happens to them. */

import type { SeededRandom } from '../../seeded-random.ts'

export interface HostPlan {
  readonly hasDisk: boolean
  /** The indexes of the hosts in its fixed bootstrap list. */
  readonly bootstrap: readonly number[]
  /** The number of voters that it expects, if it is a candidate for the control plane. */
  readonly expect: number | undefined
}

/**
 * `deploy` replaces processes one by one, and `cold-start` stops them all before it starts any. In a `sleep`, one host
 * sleeps or all but one do. In `turns`, the `first` host leaves, the `second` hosts leave later, and they return in the
 * same order. So only the host that stays can tell the first one what it has missed.
 */
export type Episode =
  | { readonly kind: 'deploy' | 'cold-start' }
  | { readonly kind: 'sleep'; readonly hosts: readonly number[]; readonly ms: number; readonly deploys: boolean }
  | { readonly kind: 'turns'; readonly first: number; readonly second: readonly number[] }
  | { readonly kind: 'crash' | 'full-disk' | 'clock-step' }

export interface Plan {
  readonly topology: 'seed' | 'chain' | 'mutual'
  readonly hosts: readonly HostPlan[]
  /** The host whose processes open no optional pattern, if there is one. */
  readonly relay: number | undefined
  /** The probability that any other process leaves out an optional pattern. */
  readonly skipShare: number
  readonly episodes: readonly Episode[]
  /** A small `limits.retention`, which lets a few publications fill a log. */
  readonly retention?: { readonly messages?: number; readonly bytes?: number }
}

export function drawPlan(chance: SeededRandom, needsVoters: boolean): Plan {
  const indexes = [...Array(chance.pick([3, 3, 3, 4, 4, 5])).keys()]
  const topology = chance.pick(['seed', 'chain', 'mutual'] as const)
  const diskShare = chance.pick([0, 0.5, 1])
  // With two candidates for one seat, the second must stand by.
  const [candidates, expect] = needsVoters ? chance.pick([[1, 1] as const, [2, 1] as const, [3, 3] as const]) : [0, 0]
  const hosts = indexes.map((host): HostPlan => {
    const hasDisk = host < candidates || chance.happens(diskShare)
    const lists = {
      seed: host === 0 ? [] : [0],
      chain: host === 0 ? [] : [host - 1],
      mutual: indexes.filter((other) => other !== host || hasDisk)
    }
    return { hasDisk, bootstrap: lists[topology], expect: host < candidates ? expect : undefined }
  })
  const relay = chance.happens(0.5) ? chance.pick(indexes) : undefined
  const episodes = Array.from({ length: 1 + chance.below(2) }, (): Episode => {
    const kind = chance.pick(['deploy', 'deploy', 'cold-start', 'sleep', 'sleep', 'turns', 'turns'] as const)
    if (kind === 'turns') {
      const stays = relay ?? chance.pick(indexes)
      const [first, ...second] = chance.shuffled(indexes.filter((host) => host !== stays))
      return { kind, first: first!, second }
    }
    if (kind !== 'sleep') return { kind }
    const sleepers = chance.shuffled(indexes).slice(0, chance.happens(0.7) ? 1 : -1)
    return { kind, hosts: sleepers, ms: drawSleep(chance), deploys: chance.happens(0.6) }
  })
  return { topology, hosts, relay, skipShare: chance.pick([0, 0, 0.3]), episodes }
}

/** Adds what only topics cope with, if the run `isHarsh`: crashes, full disks and clock steps. */
export function adaptToTopics(chance: SeededRandom, plan: Plan, isHarsh: boolean): Plan {
  const kinds = ['crash', 'crash', 'clock-step'] as const
  const hasDisks = plan.hosts.some(({ hasDisk }) => hasDisk)
  const harsh = Array.from({ length: 1 + chance.below(2) }, (): Episode => {
    return { kind: hasDisks && chance.happens(0.3) ? 'full-disk' : chance.pick(kinds) }
  })
  return {
    ...plan,
    episodes: isHarsh ? chance.shuffled([plan.episodes[0]!, ...harsh]) : plan.episodes,
    ...(chance.happens(0.4) && { retention: chance.pick([{ messages: 64 }, { bytes: 65_536 }]) })
  }
}

/** The ranges lie on either side of the timeouts of 5 s, 60 s and 10 minutes. Long sleeps are costly, and so rare. */
function drawSleep(chance: SeededRandom): number {
  if (chance.happens(0.7)) return chance.magnitude(2_000, 40_000)
  return chance.happens(0.92) ? chance.between(60_000, 120_000) : chance.between(120_000, 720_000)
}
