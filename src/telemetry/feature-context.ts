import type { Clock, Host, RandomSource } from '../base/ports.ts'
import type { Coalescer } from './coalesce.ts'
import type { Counters } from './core/counters.ts'
import type { Tracer } from './types.ts'

/** What every feature factory receives from the node. `Event` is the union of the events that the feature emits. */
export interface FeatureContext<Event = never> {
  host: Host
  clock: Clock
  rng: RandomSource
  counters: Counters
  coalescer: Coalescer
  tracer: Tracer
  emit: (event: Event) => void
}
