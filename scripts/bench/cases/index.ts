/** The list of benchmark cases. */

import { acknowledged } from './acknowledged.ts'
import { authority } from './authority.ts'
import { batching, lone } from './batching.ts'
import {
  bulk1MiB,
  bulk64KiB,
  control1MiB,
  control64KiB,
  controlBorrowed,
  privateNetworkBulk,
  stockBulk
} from './bulk.ts'
import { causal } from './causal.ts'
import { causalTurns } from './causal-turns.ts'
import { consensus } from './consensus.ts'
import { contract } from './contracts.ts'
import { matching, resolving } from './curves.ts'
import { datagram } from './datagram.ts'
import { deliveredBefore, durable, exactlyOnce, exactlyOnceMqtt, loneDurable, recovery, storing } from './durable.ts'
import { echoMedian, echoTail } from './echo.ts'
import { erlang } from './erlang.ts'
import { floodCases } from './floods.ts'
import { formatCases } from './formats.ts'
import { gossip, gossipMap } from './gossip.ts'
import { httpWorkers } from './http-workers.ts'
import { http1Requests, http2Bulk, http2Requests } from './http2.ts'
import { largeMeshes } from './large-mesh.ts'
import { linkCases } from './links.ts'
import { local, localRequests, localStream, pipeline } from './local.ts'
import { longLink } from './long-link.ts'
import { mcpToolCalls } from './mcp.ts'
import { monitoring } from './monitoring.ts'
import { oneWay } from './one-way.ts'
import { pools } from './pools.ts'
import { protectedOneWay, replayWindow } from './protected.ts'
import { lonePublish, overlayPublish, publish } from './publish.ts'
import { pythonCases } from './python.ts'
import { quicOneWay, streamed, streamMemory } from './quic.ts'
import { releaseCases } from './release.ts'
import { replicatedChat } from './replicated-chat.ts'
import { replicatedBacklog, replicatedJobs, replicatedWaiters } from './replicated-jobs.ts'
import { replicatedLimits } from './replicated-limits.ts'
import { replicatedSteps } from './replicated-steps.ts'
import { replicatedStreams } from './replicated-streams.ts'
import { replicatedTopics } from './replicated-topics.ts'
import { replicatedWaits } from './replicated-waits.ts'
import { requests } from './requests.ts'
import { spilling } from './spill.ts'
import { type Case, lacksOf } from './types.ts'

export const cases: readonly Case[] = [
  oneWay,
  acknowledged,
  ...protectedOneWay,
  replayWindow,
  requests,
  echoMedian,
  echoTail,
  ...datagram,
  batching,
  ...lone,
  bulk64KiB,
  bulk1MiB,
  privateNetworkBulk,
  stockBulk,
  control64KiB,
  controlBorrowed,
  control1MiB,
  ...longLink,
  ...linkCases,
  quicOneWay,
  streamed,
  ...streamMemory,
  publish,
  overlayPublish,
  lonePublish,
  gossip,
  gossipMap,
  local,
  localRequests,
  contract,
  localStream,
  pipeline,
  ...pools,
  ...formatCases,
  ...authority,
  ...floodCases,
  ...monitoring,
  http1Requests,
  http2Requests,
  http2Bulk,
  mcpToolCalls,
  ...resolving,
  ...matching,
  causal,
  causalTurns,
  durable,
  loneDurable,
  storing,
  exactlyOnce,
  ...deliveredBefore,
  recovery,
  exactlyOnceMqtt,
  ...spilling,
  ...consensus,
  replicatedJobs,
  ...replicatedBacklog,
  replicatedWaiters,
  ...replicatedSteps,
  ...replicatedStreams,
  ...replicatedWaits,
  ...replicatedChat,
  replicatedLimits,
  ...httpWorkers,
  ...pythonCases,
  replicatedTopics,
  ...largeMeshes,
  ...erlang,
  ...releaseCases
]

/** One case of each kind, for the smoke test. */
export const kinds: readonly Case[] = [
  ...new Map(
    cases
      .filter(({ lacks, against }) => (lacks ?? lacksOf(against[0]!)) === undefined)
      .toReversed()
      .map((it) => [it.kind ?? `${it.ours.contender} ${it.ours.pattern}`, it])
  ).values()
].toReversed()
