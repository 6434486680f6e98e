/** Holds the jobs that no worker can take, until one can or their time limit has passed. */

import type { ErrorCode } from '../../../protocols/errors.ts'
import { backoff, RETRY_MAX } from '../../base/core/retry.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Template } from '../../messaging/templates.ts'
import type { Router } from '../../routing/core/router.ts'
import type { Resolver } from '../../routing/resolver.ts'
import { Backlog, type BacklogEntry } from '../core/backlog.ts'
import { LOST_FOLDER_GRACE_MS, NO_HANDLER_GRACE_MS, STALL_LIMIT_MS } from '../core/failure-policy.ts'
import { type JobsWaitingEvent, jobsWaiting, type WaitReason } from '../events.ts'
import { HeldJobs } from './held-jobs.ts'
import { flowKeyOf, isHandled, routeOf, type WaitingJob } from './waiting-job.ts'

/** How often a stall is checked at first, and for as long as its workers are unreachable. */
const CHECK_MS = 250
/** A shorter stall is part of an ordinary restart and is not reported. */
const REPORT_AFTER_MS = 1_000
/** How long the clock of a stall outlives its last job. It covers an attempt to connect and its backoff. */
const LINGER_MS = 15_000

type StallReason = Exclude<WaitReason, 'busy' | 'delay' | 'failing'>

/** The time limit that a job has reached. */
export interface StallLimit {
  readonly code: ErrorCode
  readonly reason: string
  /** Why no worker could take it. */
  readonly cause: unknown
}

export interface StallOwner<J> {
  /** A worker may be able to take the job. */
  resume(job: J): void
  expire(job: J, limit: StallLimit): void
}

export interface StalledJobsComponents {
  readonly clock: Clock
  readonly router: Router
  readonly resolver: Pick<Resolver, 'resolve' | 'widen'>
  readonly emit: (event: JobsWaitingEvent) => void
}

class Entry implements BacklogEntry {
  readonly job: WaitingJob
  readonly owner: StallOwner<WaitingJob>

  constructor(job: WaitingJob, owner: StallOwner<WaitingJob>) {
    this.job = job
    this.owner = owner
  }

  get ticket(): number {
    return this.job.ticket
  }

  get gone(): boolean {
    return this.job.gone
  }
}

/** The jobs of one flow that need the same workers. Times are monotonic ms. */
interface Stall {
  readonly key: string
  readonly template: Template
  readonly jobs: Backlog<Entry>
  reason: StallReason
  cause: unknown
  /** When the flow last made progress, and when it got its current reason. */
  readonly since: number
  reasonSince: number
  /** When a job was last known to be held up. */
  seenAt: number
  /** No job reaches its limit before then. */
  deadline: number
  reported: StallReason | undefined
  checks: number
  timer: Timer | undefined
}

/**
 * The clock belongs to the stall and not to each job, so that jobs that reach it one after the other, such as those of
 * one key, do not each wait for the whole limit.
 *
 * Invariant: jobs resume in the order of sending, also across the types of an agent.
 */
export class StalledJobs {
  /** The jobs that have workers, but whose pool is failing. */
  readonly held: HeldJobs
  readonly #components: StalledJobsComponents
  /** By agent and key. */
  readonly #stalls = new Map<string, Map<string, Stall>>()
  #stopped = false

  constructor(components: StalledJobsComponents) {
    this.#components = components
    this.held = new HeldJobs(components)
  }

  /** The number of jobs in each stall. */
  *backlogs(): Iterable<[agent: string, jobs: number, reason: WaitReason]> {
    for (const [agent, stalls] of this.#stalls) {
      for (const { jobs, reason } of stalls.values()) if (jobs.length > 0) yield [agent, jobs.count(), reason]
    }
    yield* this.held.backlogs()
  }

  add<J extends WaitingJob>(job: J, owner: StallOwner<J>, cause: unknown): void {
    this.#enter(this.#note(job, cause), job, owner)
  }

  /** Adds the job if earlier ones wait for the same workers. */
  join<J extends WaitingJob>(job: J, owner: StallOwner<J>): boolean {
    const stall = this.#stallOf(job)
    if (stall === undefined || firstOf(stall) === undefined) return false
    this.#enter(stall, job, owner)
    return true
  }

  /** Runs the clock for a job that a worker could not take and that tries again by itself. Returns any limit reached. */
  missed(job: WaitingJob, cause: unknown): StallLimit | undefined {
    const stall = this.#note(job, cause)
    return stall.seenAt >= this.#deadlineOf(stall, job) ? this.#limitOf(stall, job) : undefined
  }

  /** A worker has taken a job of this flow, which stops the clocks that no job is waiting on. */
  progressed(template: Template): void {
    if (this.#stalls.size === 0) return
    for (const stall of this.#stalls.get(template.name)?.values() ?? []) {
      if (stall.template.flow === template.flow && firstOf(stall) === undefined) this.#delete(stall)
    }
  }

  causeOf(job: WaitingJob): unknown {
    return this.#stallOf(job)?.cause
  }

  /** The instances of the agent, or their types, have changed. */
  changed(agent: string): void {
    const stalls = [...(this.#stalls.get(agent)?.values() ?? [])]
    this.#resume(
      stalls.filter((stall) => {
        const job = firstOf(stall)
        // The other keys of the stall may have a new owner.
        const mayMove = job?.wanted?.key !== undefined && stall.reason === 'unreachable'
        return job !== undefined && (mayMove || this.#reasonOf(job) !== stall.reason)
      })
    )
  }

  /** Resumes all jobs, so that their owners fail them. */
  stop(): void {
    this.#stopped = true
    const stalls = [...this.#stalls.values()].flatMap((byKey) => [...byKey.values()])
    for (const stall of stalls) this.#delete(stall)
    this.#resume(stalls)
    this.held.stop()
  }

  /** Why no worker can take the job. Undefined if one can. */
  #reasonOf(job: WaitingJob): StallReason | undefined {
    const { router, clock } = this.#components
    const { name } = job.template
    const now = clock.monotonic()
    if (!router.hosts(name, job.wanted))
      return job.boundTo !== undefined && router.has(name) ? 'worker-lost' : 'no-worker'
    if (!isHandled(router, job, now)) return 'no-handler'
    return router.reachable(name, now, routeOf(router, job, now)) ? undefined : 'unreachable'
  }

  #keyOf({ template, wanted = {} }: WaitingJob): string {
    const { key, peer, instance, coordinated } = wanted
    const owner = key === undefined || peer ? undefined : this.#components.router.group(template.name)?.owner(key)
    return [flowKeyOf(template), template.group, peer, instance, coordinated, owner?.instance].join('\0')
  }

  #stallOf(job: WaitingJob): Stall | undefined {
    return this.#stalls.size === 0 ? undefined : this.#stalls.get(job.template.name)?.get(this.#keyOf(job))
  }

  #note(job: WaitingJob, cause: unknown): Stall {
    const now = this.#components.clock.monotonic()
    const reason = this.#reasonOf(job) ?? 'unreachable'
    const stall = this.#stallOf(job) ?? this.#create(job, reason, now)
    if (stall.reason !== reason) {
      stall.reason = reason
      stall.reasonSince = stall.deadline = now
    }
    stall.cause = cause
    stall.seenAt = now
    return stall
  }

  #create(job: WaitingJob, reason: StallReason, now: number): Stall {
    const { template } = job
    const stall: Stall = {
      key: this.#keyOf(job),
      template,
      jobs: new Backlog(),
      reason,
      cause: undefined,
      since: now,
      reasonSince: now,
      seenAt: now,
      deadline: Number.POSITIVE_INFINITY,
      reported: undefined,
      checks: 0,
      timer: undefined
    }
    if (this.#stopped) return stall
    const byKey = this.#stalls.get(template.name) ?? new Map()
    this.#stalls.set(template.name, byKey.set(stall.key, stall))
    this.#checkAfter(stall, CHECK_MS)
    return stall
  }

  #enter(stall: Stall, job: WaitingJob, owner: StallOwner<WaitingJob>): void {
    if (stall.jobs.length === 0 && stall.checks > 0) {
      stall.checks = 0
      this.#checkAfter(stall, CHECK_MS)
    }
    stall.jobs.add(new Entry(job, owner))
    stall.deadline = Math.min(stall.deadline, this.#deadlineOf(stall, job))
  }

  #checkAfter(stall: Stall, ms: number): void {
    stall.timer?.cancel()
    stall.timer = this.#components.clock.after(ms, () => this.#check(stall))
  }

  #check(stall: Stall): void {
    const { clock, resolver, emit } = this.#components
    const now = clock.monotonic()
    const job = firstOf(stall)
    if (job === undefined && now - stall.seenAt >= LINGER_MS) {
      this.#delete(stall)
      return
    }
    const isBrief = job !== undefined && stall.reason === 'unreachable'
    const interval = isBrief ? CHECK_MS : backoff(CHECK_MS, stall.checks++, RETRY_MAX)
    this.#checkAfter(stall, stall.deadline > now ? Math.min(interval, stall.deadline - now) : CHECK_MS)
    if (job === undefined) {
      stall.deadline = Number.POSITIVE_INFINITY
      return
    }
    stall.seenAt = now
    if (stall.reported !== stall.reason && now - stall.reasonSince >= REPORT_AFTER_MS) {
      stall.reported = stall.reason
      emit(jobsWaiting(stall.template, stall.reason, stall.jobs.count(), job.wanted?.peer))
    }
    if (now >= stall.deadline) this.#expire(stall, now)
    if (this.#reasonOf(job) !== stall.reason) this.#resume([stall])
    else if (stall.reason === 'no-handler' || stall.reason === 'unreachable') void resolver.widen(job.template.name)
    // A lookup adds what it finds to the router, which calls `changed`.
    else resolver.resolve(job.template.name, undefined, job.wanted).catch(() => {})
  }

  #expire(stall: Stall, now: number): void {
    stall.deadline = Number.POSITIVE_INFINITY
    const expired = stall.jobs.take(Infinity, ({ job }) => {
      const deadline = this.#deadlineOf(stall, job)
      if (deadline > now) stall.deadline = Math.min(stall.deadline, deadline)
      return deadline <= now
    })
    for (const { job, owner } of expired) owner.expire(job, this.#limitOf(stall, job))
  }

  #resume(stalls: readonly Stall[]): void {
    const now = this.#components.clock.monotonic()
    const entries = stalls.flatMap((stall) => {
      stall.seenAt = now
      return stall.jobs.take(Infinity, () => true)
    })
    if (stalls.length > 1) entries.sort((a, b) => a.ticket - b.ticket)
    for (const { job, owner } of entries) if (!job.gone) owner.resume(job)
  }

  #delete(stall: Stall): void {
    const { name } = stall.template
    stall.timer?.cancel()
    this.#stalls.get(name)?.delete(stall.key)
    if (this.#stalls.get(name)?.size === 0) this.#stalls.delete(name)
  }

  /** How long the job may wait. A durable job has a limit only if waiting is unlikely to help. */
  #patienceOf({ reason }: Stall, { template, boundTo }: WaitingJob): number {
    if (!template.durable) return STALL_LIMIT_MS
    if (reason === 'worker-lost' && boundTo === 'ephemeral') return STALL_LIMIT_MS
    if (isReplicated(template)) return reason === 'worker-lost' ? LOST_FOLDER_GRACE_MS : Number.POSITIVE_INFINITY
    // A type that was announced before returns with a rollback.
    const isUnknown = reason === 'no-handler' && !this.#components.router.wasAnnounced(template)
    return isUnknown ? NO_HANDLER_GRACE_MS : Number.POSITIVE_INFINITY
  }

  #deadlineOf(stall: Stall, job: WaitingJob): number {
    return Math.max(job.template.durable ? stall.reasonSince : stall.since, job.since) + this.#patienceOf(stall, job)
  }

  #limitOf(stall: Stall, job: WaitingJob): StallLimit {
    const { reason, cause } = stall
    const { template, boundTo, wanted } = job
    const waited = `for ${this.#patienceOf(stall, job) / 1_000} s`
    if (reason === 'no-handler') {
      return {
        code: 'ERR_NO_HANDLER',
        reason: `no instance handled type "${template.operation.type}" ${waited}`,
        cause
      }
    }
    if (boundTo === undefined) return { code: 'ERR_MAX_RETRIES', reason: `no worker could take it ${waited}`, cause }
    const remedy = 'A replay goes only to that node. If the message had no effect, send its data as a new message'
    return {
      code: 'ERR_WORKER_LOST',
      reason: `${wanted?.peer} may have handled it and was gone ${waited}. ${remedy}`,
      cause
    }
  }
}

function firstOf({ jobs }: Stall): WaitingJob | undefined {
  return jobs.first()?.job
}

function isReplicated({ attributes }: Template): boolean {
  return attributes.guarantee?.job !== undefined
}
