/** Builds replicated jobs: every node can submit and run them, and the control plane's members keep them. */

import type { DecodeLimit } from '../../protocols/envelope/decoded-size/check.ts'
import type { MeshError } from '../../protocols/errors.ts'
import { JOB_CALLS } from '../../protocols/replicated-jobs/call-codec.ts'
import { JOBS_GROUP } from '../../protocols/replicated-jobs/constants.ts'
import type { Call } from '../../protocols/replicated-jobs/messages.ts'
import type { JobSubmissions, JobWaits } from '../agent/agent-port.ts'
import type { ActiveHandlers } from '../agent/handlers/active-handlers.ts'
import type { AgentRegistry } from '../agent/host/registry.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { sleep } from '../base/deadline.ts'
import type { Limits } from '../base/limits.ts'
import type { Clock } from '../base/ports.ts'
import type { ConsensusGroups } from '../consensus/groups.ts'
import { PagedClient } from '../consensus/paged/paged-client.ts'
import type { Schedule } from '../delivery/sender/scheduled/scheduled-send.ts'
import type { SendingComponents, SendOverrides } from '../delivery/sender/sends/send-policy.ts'
import { type Template, Templates } from '../messaging/options/templates.ts'
import { sourceOf } from '../messaging/source.ts'
import type { Receipt, WaitOptions } from '../messaging/types.ts'
import { protectBy } from '../security/protection-gate.ts'
import type { Store } from '../storage/types.ts'
import { JobAccess, type JobAccessComponents, SCHEDULE_AGENT } from './access.ts'
import { JobPoller } from './client/job-poller.ts'
import { JobsApi, type JobsApiComponents } from './client/jobs-api.ts'
import { JobSubmitter } from './client/submitter.ts'
import type { JobEvent } from './events.ts'
import type { JobReplica } from './replica/job-replica.ts'
import type { TurnJobs } from './turns.ts'
import type { JobCounts, JobLimit } from './types.ts'
import { JobWorker, type Takeover } from './worker/job-worker.ts'

interface Components extends Omit<JobAccessComponents, 'self'> {
  readonly sending: SendingComponents
  readonly consensus: ConsensusGroups
  readonly registry: AgentRegistry
  readonly handling: ActiveHandlers
  readonly decoding: DecodeLimit
  /** The members' code, for a platform that cannot wait for it to load. Other nodes never import it. */
  readonly jobReplica: typeof JobReplica | undefined
  waits(): JobWaits
  store(): Store
  emit(event: JobEvent): void
}

/** How long a stopping node waits for the leader to commit its last outcomes. */
const LAST_REPORT_MS = 1_000
const IDLE_POLL_MS = 5
/** The pairs of sender and target that `agent.cancel()` looks through. */
const MAX_TARGETS = 1_024

export class ReplicatedJobs implements JobSubmissions {
  readonly #clock: Clock
  readonly #group: PagedClient<Call, JobReplica>
  readonly #submitter: JobSubmitter
  readonly #worker: JobWorker
  readonly #apiComponents: JobsApiComponents
  readonly #api: JobsApi
  readonly #targets = new BoundedMap<string, Template>(MAX_TARGETS)
  #lastTemplate: Template | undefined

  constructor({ limits }: { limits: Limits }, components: Components) {
    const { sending, consensus, registry, handling, decoding, store, emit } = components
    const { self, clock, links, messageBuilder } = sending
    const commandLimits = {
      backlog: limits.jobBacklog,
      backlogBytes: limits.jobBacklogBytes,
      retention: limits.jobRetention,
      finishedBytes: limits.finishedJobBytes,
      ttl: limits.durableTtl
    }
    const { authority, policy, zoneOf } = components
    const access = new JobAccess({ self, authority, policy, zoneOf })
    this.#group = new PagedClient<Call, JobReplica>({
      name: JOBS_GROUP,
      protocol: JOB_CALLS,
      self,
      clock,
      links,
      limits,
      consensus,
      store,
      mayVote: (peer) => access.mayVote(peer),
      openMember: async (member) => {
        const Replica = components.jobReplica ?? (await import('./replica/job-replica.ts')).JobReplica
        return new Replica(
          { clock, sending, channel: this.#group.channel, decoding, commandLimits, emit, access },
          member
        )
      },
      serveOutside: (peer, call) => {
        if (call.op === 'resync') this.#worker.resync(peer, call.epoch)
        else if (call.op === 'notified') this.#worker.notified(call)
        else if (call.op === 'proceed') this.#worker.proceed(call)
        else if (call.op === 'discard') this.#worker.discard(call)
        return call.op === 'settling' ? this.#worker.busyKeys(call) : undefined
      }
    })
    const { leader: client, locator } = this.#group
    this.#clock = clock
    const templates = (): Templates =>
      new Templates(
        sourceOf(self, SCHEDULE_AGENT),
        messageBuilder.lineage,
        'point-to-point',
        limits,
        {},
        undefined,
        protectBy(policy)
      )
    this.#apiComponents = {
      access,
      clock,
      client,
      poller: new JobPoller(clock, client),
      hasAbsentPeers: () => links.reconnections.size > 0,
      decoding,
      messageBytes: limits.messageBytes,
      random: sending.random,
      templates,
      waits: components.waits
    }
    this.#api = new JobsApi(this.#apiComponents)
    const awaitJob = (agent: string, id: string): ReturnType<JobsApi['succeeded']> => this.#api.succeeded(agent, id)
    this.#submitter = new JobSubmitter({ clock, limits, messageBuilder, client, awaitJob })
    const { random } = sending
    const worker = (this.#worker = new JobWorker({
      clock,
      random,
      limits,
      client,
      locator,
      registry,
      handling,
      store,
      emit
    }))
    registry.onJob = (inbound) => worker.accept(inbound)
    handling.onCancelled = () => worker.abortCancelled()
  }

  /** `caller` is the outside client for which a gateway acts. */
  api(caller?: string): TurnJobs {
    return caller === undefined ? this.#api : new JobsApi(this.#apiComponents, caller)
  }

  /** The number of jobs by agent and state, if this node leads the group. Paused jobs count only as `paused`. */
  counts(): JobCounts[] | undefined {
    return this.#group.member?.leadership?.queries.counts(undefined, true)
  }

  /** The limits and their use, if this node leads the group. */
  limits(): JobLimit[] | undefined {
    return this.#group.member?.leadership?.limits()
  }

  submit(template: Template, data: unknown, overrides: SendOverrides | undefined, when?: Schedule): Promise<Receipt> {
    if (template !== this.#lastTemplate) this.#targets.touch(`${template.attributes.source} ${template.name}`, template)
    this.#lastTemplate = template
    return this.#submitter.submit(template, data, overrides, when)
  }

  result(agent: string, type: string | undefined, id: string, options?: WaitOptions): Promise<unknown> {
    return this.#api.result(agent, id, options, type)
  }

  async cancel(source: string, id: string): Promise<boolean> {
    for (const { name, attributes } of [...this.#targets.values()]) {
      if (attributes.source !== source) continue
      const job = await this.#api.get(name, id).catch((error: MeshError) => {
        if (error.code !== 'ERR_FORBIDDEN') throw error
      })
      if (job?.source === source && (await this.#api.cancel(name, id))) return true
    }
    return false
  }

  takeOver(takeover: Takeover): Promise<string | undefined> {
    return this.#worker.takeOver(takeover)
  }

  load(): Promise<void> {
    return this.#worker.load()
  }

  /** Whether a submission or an outcome would be lost with this process. */
  get busy(): boolean {
    return this.#submitter.pending > 0 || this.#worker.busy
  }

  /** Call while the consensus groups still run, so that a sole voter can record its own interrupted jobs. */
  async stop(reason: MeshError): Promise<void> {
    const clock = this.#clock
    const deadline = clock.monotonic() + LAST_REPORT_MS
    this.#submitter.stop(reason)
    this.#worker.interrupt(reason)
    while (this.#worker.busy && clock.monotonic() < deadline) await sleep(clock, IDLE_POLL_MS)
    this.#worker.stop()
    this.#group.stop()
  }
}
