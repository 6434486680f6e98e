/** The form of an entry in the table of HTTP routes. */

import type { QueryParameters } from '../../../../protocols/http2/query.ts'
import type { CallsInFlight } from '../../calls-in-flight.ts'
import type { GatewayComponents, MeshNeed } from '../../gateway.ts'
import type { AgentCalls } from '../agent-calls.ts'
import type { AgentListing } from '../agent-listing.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import type { JobRoutes } from '../replicated/job-routes.ts'
import type { WorkerRoutes } from '../workers/worker-routes.ts'

/** The parts of one gateway that its routes use. */
export interface RouteServices {
  readonly components: GatewayComponents
  /** Limits one body or one stream element. */
  readonly maxBytes: number
  readonly inFlight: CallsInFlight
  readonly calls: AgentCalls
  readonly listing: AgentListing
  readonly workers: WorkerRoutes
  readonly jobs: JobRoutes
  /** Answers with the OpenAPI document. */
  describe(exchange: HttpExchange, caller: string): Promise<void>
}

/** The decoded segments of a path. Only those that the route's pattern names are present. */
export type PathNames = Readonly<Record<'name' | 'agent' | 'id' | 'topic', string>> & { readonly type?: string }

/** What the OpenAPI document says about a route. */
export interface RouteDescription {
  readonly id: string
  readonly summary: string
  readonly query?: QueryParameters
  /** The names in `query` that must be given. */
  readonly required?: readonly string[]
  readonly headers?: readonly object[]
  /** The schemas of the request body, by media type. */
  readonly body?: object
  readonly responses: object
}

export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** A pattern as in OpenAPI, such as `/topics/{topic}`. */
  readonly path: string
  /** Undefined if the OpenAPI document leaves the route out. */
  readonly api?: RouteDescription
  readonly takesHead?: boolean
  /** The path may end with a further segment, the message type. */
  readonly takesType?: boolean
  /** Decodes a segment of the path, or returns '' if it is invalid. The default is `decodeSegment`. */
  readonly decode?: (segment: string) => string
  /** A joining node holds the request until it has this. A `'public'` route is served at once, without credentials. */
  readonly need: MeshNeed | 'public' | ((services: RouteServices, exchange: HttpExchange, names: PathNames) => MeshNeed)
  /** A drain waits for the requests in flight, and refuses new ones. */
  readonly delaysDrain?: boolean
  serve(services: RouteServices, exchange: HttpExchange, caller: string, names: PathNames): Promise<void> | undefined
}
