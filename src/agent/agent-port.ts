import type { Message } from '../../protocols/envelope/message/message.ts'
import type { Clock } from '../base/ports.ts'
import type { JobResult } from '../contracts/client.ts'
import type { Discovery } from '../contracts/discovery.ts'
import type { JobReader } from '../contracts/job-tracker.ts'
import type { AgentCallOptions } from '../delivery/requests/outgoing-request.ts'
import type { Schedule } from '../delivery/sender/scheduled/scheduled-send.ts'
import type { SendOverrides } from '../delivery/sender/sends/send-policy.ts'
import type { Template } from '../messaging/options/templates.ts'
import type { MessageOptions, PublishResult, Receipt } from '../messaging/types.ts'
import type { PublishOptions, SubscribeOptions } from '../pubsub/common/types.ts'
import type { UnsealedSubscription } from '../pubsub/unsealed-subscription.ts'
import type { Resolver } from '../routing/resolver.ts'
import type { DelegateHolder, DelegateOptions } from '../security/authorization/delegate.ts'
import type { AgentEvent } from './events.ts'

/** A replicated job that a caller waits for. `record` is set once the control plane has answered. */
export interface AwaitedJob {
  readonly agent: string
  record?: { readonly source: string; readonly id: string; readonly type: string; readonly key: string | undefined }
}

/** Shows the cycle detector which jobs a handler waits for. Each method returns an equivalent of its argument. */
export interface JobWaits {
  trackResult<T>(job: AwaitedJob, result: Promise<T>): Promise<T>
  trackUpdates<T>(job: AwaitedJob, updates: AsyncIterable<T>): AsyncIterable<T>
}

/** Takes the sends with `durable: 'replicated'`. */
export interface JobSubmissions {
  submit(template: Template, data: unknown, overrides: SendOverrides | undefined, when?: Schedule): Promise<Receipt>
  readonly result: JobResult
  api(): JobReader
  /** Cancels the unfinished job with this source and id. Resolves with whether there was one. */
  cancel(source: string, id: string): Promise<boolean>
}

/** The node operations that an `Agent` depends on. */
export interface AgentNode {
  post(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt>
  sendReliably(template: Template, data: unknown, overrides: SendOverrides | undefined): Promise<Receipt>
  schedule(template: Template, data: unknown, overrides: SendOverrides | undefined, when: Schedule): Promise<Receipt>
  hasDisk(): boolean
  /** Withdraws the unsettled sends with this source and id. Resolves with whether there were any. */
  cancel(source: string, id: string): Promise<boolean>
  readonly jobResult: JobResult
  readonly jobs: JobReader
  /** Obtains the total-order sequence number shared by all copies of a `to: 'all'` send. */
  nextSequence(template: Template, id: string | undefined, key: string, timeout: number): Promise<number>
  readonly resolver: Pick<
    Resolver,
    'placed' | 'absent' | 'members' | 'resolve' | 'routeToUnlisted' | 'awaitsReturn' | 'recipients' | 'whenListed'
  >
  /** That of a request, in ms. */
  defaultTimeout(template: Template): number
  /** Makes a drain wait for the work, as it does for a request. */
  counted<T>(work: () => Promise<T>): Promise<T>
  request(template: Template, data: unknown, options: AgentCallOptions): Promise<Message>
  stream(template: Template, data: unknown, options: AgentCallOptions): AsyncIterable<Message>
  /** `parent` is the trace to continue, by default that of the options or of the message being handled. */
  publish(
    source: string,
    topic: string,
    data: unknown,
    options: PublishOptions & MessageOptions,
    parent?: Message['trace']
  ): Promise<PublishResult>
  /** `closed` is called when the subscription closes. */
  subscribe(
    source: string,
    pattern: string,
    options: SubscribeOptions,
    closed: (subscription: UnsealedSubscription) => void
  ): UnsealedSubscription
  delegate(agent: string, holder: DelegateHolder, options: DelegateOptions): string
  readonly clock: Clock
  emit(event: AgentEvent): void
  readonly discovery: Pick<Discovery, 'discover' | 'findOnceHosted' | 'onChange'>
  /** Reports a message that a typed subscription skipped. */
  invalidPublication(owner: string, pattern: string, error: Error): void
}
