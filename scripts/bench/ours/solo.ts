import type { Pattern, Solo } from '../harness/types.ts'
import { eventualReads, reads, writes } from './consensus/commands.ts'
import { compaction } from './consensus/compaction.ts'
import { failover } from './consensus/failover.ts'
import { match, resolve } from './curves.ts'
import { gossip, gossipMap } from './gossip.ts'
import { local, localRuled } from './local.ts'
import { localRequests, localStream, pipeline } from './local-calls.ts'
import { makespan, rollingRestart } from './pools.ts'
import { lonePublish, publish } from './publish.ts'
import { replayWindow } from './replay-window.ts'
import { recovery, storing } from './store.ts'

const SOLOS: Partial<Record<Pattern, Solo>> = {
  publish,
  'lone-publish': lonePublish,
  gossip,
  'gossip-map': gossipMap,
  local,
  'local-ruled': localRuled,
  'local-requests': localRequests,
  'local-stream': localStream,
  pipeline,
  'pool-sends': makespan,
  'pool-requests': makespan,
  'rolling-restart': rollingRestart,
  resolve,
  match,
  store: storing,
  recovery,
  'replay-window': replayWindow,
  consensus: writes,
  'consensus-lone': writes,
  'consensus-reads': reads,
  'consensus-eventual': eventualReads,
  'consensus-failover': failover,
  'consensus-compaction': compaction
}

export const ours: Solo = (job, schedule) => {
  const solo = SOLOS[job.pattern]
  if (solo === undefined) throw new Error(`${job.pattern} needs two processes`)
  return solo(job, schedule)
}
