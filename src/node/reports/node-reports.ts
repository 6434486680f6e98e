import { RELEASE } from '../../../protocols/level.ts'
import { MAX_INTERVAL_MS, MIN_INTERVAL_MS } from '../../../protocols/monitoring/constants.ts'
import type { GroupReport, HealthReport, LinkReport, MetricReport } from '../../../protocols/monitoring/messages.ts'
import type { ActiveHandlers } from '../../agent/handlers/active-handlers.ts'
import type { LoadShedder } from '../../agent/host/load-shedder.ts'
import type { AgentRegistry } from '../../agent/host/registry.ts'
import type { Clock, Host } from '../../base/ports.ts'
import type { ConsensusGroups } from '../../consensus/groups.ts'
import type { ConsensusStatus } from '../../consensus/types.ts'
import type { DeliveryService } from '../../delivery/sender/delivery-service.ts'
import type { PoolBacklogs } from '../../delivery/sender/pools/pool-backlogs.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { MembershipDriver } from '../../membership/driver.ts'
import type { SentLog } from '../../messaging/outgoing/sent-log.ts'
import { fitReport } from '../../monitoring/reporter/fit.ts'
import type { Reporter, ReportSource } from '../../monitoring/reporter/reporter.ts'
import type { Pipelines } from '../../pipeline/pipelines.ts'
import type { PubSub } from '../../pubsub/pubsub.ts'
import type { Router } from '../../routing/core/router.ts'
import type { AgentMetrics } from '../../telemetry/agent-metrics.ts'
import type { NodeConfig } from '../config/config.ts'
import type { Platform } from '../platform.ts'
import { agentReports, measureAgents, stopTiming } from './agents.ts'
import { Rates, rounded } from './rates.ts'

/** The interval grows with the mesh, so that an observer receives the reports of about 50 nodes per second. */
const INTERVAL_MS_PER_MEMBER = 20
/** It also grows with the number of local agents, so that measuring them takes a constant share of the time. */
const INTERVAL_MS_PER_AGENT = 0.3

/** The services that are measured. Only `clock` is used before the first report. */
interface Services {
  readonly name: string
  readonly config: NodeConfig
  readonly platform: Platform
  readonly host: Host
  readonly clock: Clock
  readonly links: LinkTable
  readonly membership: MembershipDriver
  readonly router: Router
  readonly registry: AgentRegistry
  readonly handling: ActiveHandlers
  readonly shedder: LoadShedder
  readonly consensus: ConsensusGroups
  readonly delivery: DeliveryService
  readonly pools: PoolBacklogs
  readonly sent: SentLog
  readonly pubsub: PubSub
  readonly pipelines: Pipelines
  readonly work: AgentMetrics
}

/** Reads the health and metric reports from the node's services. It adds nothing to the path of a message. */
export class NodeReports implements ReportSource {
  readonly #services: Services
  readonly #startedAt: number
  #rates: Rates | undefined

  constructor(services: Services) {
    this.#services = services
    this.#startedAt = services.clock.monotonic()
  }

  collect(phase: Reporter['phase']): { health: HealthReport; metrics: MetricReport } {
    const { host, clock, registry, handling, pubsub, pipelines, consensus, router, delivery } = this.#services
    const rates = (this.#rates ??= new Rates())
    rates.advance(clock.monotonic())
    const agents = measureAgents(registry, handling, rates, clock.monotonic())
    const subscriptions = pubsub.lag().map(({ owner: agent, pattern, messages: lag, delivered, dropped }) => {
      return { agent, pattern, lag, rate: rates.averaged(`subscription ${pattern} ${agent}`, delivered), dropped }
    })
    const circuits = [...router.circuits()].flatMap(({ agent, peer, state }) =>
      state === 'closed' ? [] : { agent, peer, state }
    )
    const backlogs = [...delivery.waitingItems()].filter(([, , reason]) => reason !== 'delay')
    const waiting = backlogs.map(([agent, count]) => ({ agent, count }))
    const queues = pubsub.backlogs().map(([name, backlog]) => ({ name, backlog }))
    const metrics = fitReport(host.peer, {
      agents: { entries: agentReports(agents), size: agents.length },
      waiting: ranked(waiting, ({ count }) => count),
      links: ranked(this.#links(rates), ({ sent, received, queued }) => sent + received + queued),
      subscriptions: ranked(subscriptions, ({ lag, rate }) => lag + rate),
      queues: ranked(queues, ({ backlog }) => backlog),
      pipelines: ranked(pipelines.stats(), ({ inFlight }) => inFlight),
      groups: ranked(consensus.statuses().map(groupReport), ({ role }) => Number(role === 'leader')),
      circuits: ranked(circuits, ({ state }) => Number(state === 'open'))
    })
    const handled = sum(agents, ({ rate }) => rate)
    const failed = sum(agents, ({ failureRate }) => failureRate)
    return { health: this.#health(phase, rates, { handled, failed }), metrics }
  }

  reset(): void {
    if (this.#rates !== undefined) stopTiming(this.#services.registry)
    this.#rates = undefined
  }

  #health(phase: Reporter['phase'], rates: Rates, handlers: { handled: number; failed: number }): HealthReport {
    const { host, name, config, clock, platform, shedder, membership, registry, delivery, links, sent, work } =
      this.#services
    const members = [...membership.members()].length
    const interval = Math.max(MIN_INTERVAL_MS, members * INTERVAL_MS_PER_MEMBER, registry.size * INTERVAL_MS_PER_AGENT)
    const traffic = [...links.traffic()]
    return {
      peer: host.peer,
      name,
      region: config.region,
      zone: config.zone,
      version: RELEASE,
      status: phase === 'ready' && shedder.level > 0 ? 'overloaded' : phase,
      uptime: Math.round(clock.monotonic() - this.#startedAt),
      interval: Math.min(MAX_INTERVAL_MS, Math.round(interval)),
      busy: Math.min(1, rates.of('busy', (platform.busy?.() ?? 0) / 1_000)),
      loopLag: rounded(shedder.late),
      memory: platform.memory?.() ?? 0,
      members,
      agents: registry.size,
      scheduled: delivery.scheduler.size,
      ...delivery.waiting,
      rates: {
        sent: rates.averaged('sent', sent.messages + sent.publications + work.asked.begun),
        ...handlers,
        bytesSent: rates.of(
          'bytes sent',
          sum(traffic, (lane) => lane.sent)
        ),
        bytesReceived: rates.of(
          'bytes received',
          sum(traffic, (lane) => lane.received)
        )
      }
    }
  }

  /** One entry for each connected peer. The counters belong to streams, which come and go. */
  #links(rates: Rates): LinkReport[] {
    const { host, links, membership } = this.#services
    const streams = Map.groupBy(links.all(), ({ peer }) => peer)
    return host.connected().flatMap((peer) => {
      const transport = host.transportTo(peer)
      if (transport === undefined || membership.member(peer) === undefined) return []
      const own = streams.get(peer) ?? []
      const rtt = membership.rtt(peer)
      return {
        peer,
        transport,
        rtt: rtt && rounded(rtt),
        sent: sum(own, (link) => rates.of(link, link.carried)),
        received: sum(own, (link) => rates.of(link, link.received, 1)),
        queued: sum(own, (link) => link.queued)
      }
    })
  }
}

function groupReport([name, status]: [string, ConsensusStatus]): GroupReport {
  const { role, term, leader, commit, applied, voters, learners, progress, ended } = status
  return {
    name,
    role,
    term,
    leader,
    commit,
    applied,
    voters: [...voters],
    learners: [...learners],
    progress: progress.map(({ peer, match }) => ({ peer, match })),
    error: ended?.code
  }
}

function ranked<T>(entries: T[], score: (entry: T) => number): { entries: T[]; size: number } {
  return { entries: entries.sort((a, b) => score(b) - score(a)), size: entries.length }
}

function sum<T>(entries: readonly T[], of: (entry: T) => number): number {
  return rounded(entries.reduce((total, entry) => total + of(entry), 0))
}
