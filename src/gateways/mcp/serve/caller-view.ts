/** The mesh as one authenticated caller sees it, shared by all of that caller's clients on this gateway. */

import type { DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import type { Agent } from '../../../agent/agent.ts'
import type { Clock } from '../../../base/ports.ts'
import type { ClientSession } from '../calls/client-session.ts'
import { HostedCalls } from '../calls/hosted-calls.ts'
import { HostedContent } from '../calls/hosted-content.ts'
import { Catalog } from '../catalog/catalog.ts'
import { CallerTasks } from '../tasks/caller-tasks.ts'
import type { GatewayTasks } from '../tasks/gateway-tasks.ts'

const LISTENER = { modern: true, capabilities: {} }

export interface ViewSettings {
  readonly clock: Pick<Clock, 'after' | 'monotonic'>
  /** For the messages of hosted servers. */
  readonly limit: DecodeLimit
  /** Limits the collected parts of a stream. Also limits a call's progress, which the SDK buffers without bound. */
  readonly maxBytes: number
  readonly tasks: GatewayTasks
}

export class CallerView {
  readonly catalog: Catalog
  readonly hosted: HostedCalls
  readonly content: HostedContent
  readonly tasks: CallerTasks
  readonly settings: ViewSettings

  constructor(agent: () => Agent, expose: readonly string[], settings: ViewSettings) {
    this.catalog = new Catalog(agent, expose, settings.clock)
    this.hosted = new HostedCalls(this.catalog, settings.clock, settings.limit)
    this.content = new HostedContent(this.catalog, this.hosted, settings.clock)
    this.settings = settings
    this.tasks = new CallerTasks(settings.tasks.storeOf(agent), agent, this.content)
  }

  /** A single server's instructions are passed on unchanged. Several get a heading each. */
  async instructions(): Promise<string | undefined> {
    const agents = await this.catalog.agents()
    const given = agents.filter(({ instructions }) => instructions !== undefined)
    if (given.length === 0 || agents.length === 1) return given[0]?.instructions
    const sections = given.map(
      ({ name, instructions }) => `# Tools whose names start with "${name}_"\n\n${instructions}`
    )
    return sections.join('\n\n')
  }

  /** Passes on a 2025 client's response to a question. Returns undefined for any other message. */
  takeAnswer(message: unknown): Promise<void> | undefined {
    return this.tasks.takeAnswer(message) ?? this.hosted.answer(message)
  }

  /** Subscribes to the resources that a `subscriptions/listen` request names, until `signal` aborts. */
  async listen(request: unknown, session: ClientSession, signal: AbortSignal): Promise<void> {
    const uris = propertyOf(propertyOf(propertyOf(request, 'params'), 'notifications'), 'resourceSubscriptions')
    const subscribe = async (uri: string): Promise<void> => {
      if ('error' in (await this.content.subscribe({ uri }, session, { ...LISTENER, id: session.id }))) return
      if (signal.aborted) session.unsubscribe(uri)
      else signal.addEventListener('abort', () => session.unsubscribe(uri))
    }
    // The request has no way to refuse a single resource.
    await Promise.allSettled(Array.from(new Set(Array.isArray(uris) ? uris : []), subscribe))
  }
}
