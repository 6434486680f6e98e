/** Builds the mesh call for an A2A message. */

import { Role, SendMessageRequest } from '@a2a-js/sdk'
import { RequestMalformedError } from '@a2a-js/sdk/errors'
import { parseText } from '../../../../protocols/envelope/json/json.ts'
import { describeThrown } from '../../../../protocols/errors.ts'
import { describesObject } from '../../../contracts/json-schema/tagged-forms.ts'
import type { AgentDescription, OperationDescription } from '../../../contracts/types.ts'
import { DEFAULT_TYPE } from '../../../messaging/options/templates.ts'
import { RELAY_TAG } from '../../expose.ts'
import { fromJsonValue, isJsonObject, mayHaveTags } from '../../json-values.ts'
import { isIdempotent } from '../../tasks/deployment.ts'
import { describeRequest, Extension, RESUMES } from '../conventions.ts'
import { fromParts } from '../parts.ts'
import { needsAuthorization } from '../task-model.ts'
import type { TaskRecord, TurnCall } from './task-store.ts'
import { nextTurnOf } from './turn.ts'

/** Longer values do not get an extension of their own. */
const MAX_EXTENSION_BYTES = 512
/** Longer text is not parsed as JSON, because the limit on decoded size has not been applied to its values. */
const MAX_JSON_TEXT = 65_536

export interface CallOptions {
  readonly agent: AgentDescription
  readonly record: TaskRecord
  /** The message's references, as the agent knows those tasks. */
  readonly referenceTaskIds: string[]
  /** The `A2A-Extensions` header. */
  readonly extensions: string | undefined
}

export function isRelay({ tags }: AgentDescription): boolean {
  return tags.includes(RELAY_TAG)
}

/** Throws `RequestMalformedError` if no skill matches, or if a part has an invalid tagged form. */
export function callOf(request: SendMessageRequest, options: CallOptions): TurnCall {
  const { agent, record, referenceTaskIds } = options
  const { task, remote } = record
  const given = request.message!
  const skill = [given.metadata?.skill, request.metadata?.skill, record.skill].find(
    (each) => typeof each === 'string' && each
  )
  const operation = selectSkill(agent.operations, skill as string | undefined)
  const { type, kind, input } = operation
  const message = { ...given, role: Role.ROLE_USER, taskId: task.id, contextId: task.contextId }
  const forwarded = {
    ...request,
    tenant: '',
    // The other fields say how the gateway answers, and a retry may change them.
    configuration: SendMessageRequest.fromJSON({
      configuration: { acceptedOutputModes: request.configuration?.acceptedOutputModes }
    }).configuration,
    message: { ...message, taskId: '', contextId: '', referenceTaskIds, ...(isRelay(agent) && remote) }
  }
  const { json, omitted } = describeRequest(forwarded)
  const extensions: TurnCall['extensions'] = {
    [Extension.task]: task.id,
    [Extension.turn]: nextTurnOf(task),
    [Extension.request]: json
  }
  if (fits(given.messageId)) extensions[Extension.messageId] = given.messageId
  if (options.extensions !== undefined) {
    if (fits(options.extensions)) extensions[Extension.extensions] = options.extensions
    else omitted.push('A2A-Extensions')
  }
  const call = {
    message,
    type,
    kind,
    idempotent: isIdempotent(operation),
    resumes: isRelay(agent) && agent.operations.some(({ metadata }) => metadata?.[RESUMES] === true),
    extensions,
    key: isRelay(agent) ? task.contextId : undefined
  }
  if (isRelay(agent)) {
    extensions[Extension.events] = true
    if (needsAuthorization(task.status)) extensions[Extension.resume] = true
    const hasTags = given.parts.some(({ content }) => content?.$case === 'data' && mayHaveTags(content.value))
    if (omitted.length > 0 || hasTags) {
      extensions[Extension.request] = true
      if (options.extensions !== undefined) extensions[Extension.extensions] = options.extensions
      return { ...call, data: SendMessageRequest.toJSON(forwarded) }
    }
  }
  if (omitted.length > 0) extensions[Extension.omitted] = omitted.join()
  try {
    const data = fromParts(given.parts)
    return { ...call, data: describesObject(input) ? (objectIn(data) ?? data) : data }
  } catch (error) {
    throw new RequestMalformedError(describeThrown(error))
  }
}

function fits(text: string): boolean {
  return text.isWellFormed() && Buffer.byteLength(text) <= MAX_EXTENSION_BYTES
}

/** Lets a client that sends only text call a skill that takes an object. */
function objectIn(data: unknown): unknown {
  if (typeof data !== 'string' || data.length > MAX_JSON_TEXT) return undefined
  try {
    const json = parseText(data)
    return isJsonObject(json) ? fromJsonValue(json) : undefined
  } catch {
    return undefined
  }
}

function selectSkill(operations: readonly OperationDescription[], named: string | undefined): OperationDescription {
  const wanted = named ?? defaultSkill(operations)
  const type = wanted === '*' ? DEFAULT_TYPE : wanted
  const operation = operations.find((each) => each.type === type) ?? operations.find((each) => each.type === '*')
  if (operation !== undefined) return { ...operation, type }
  const skills = operations.map((each) => `"${each.type}"`).join(', ')
  throw new RequestMalformedError(`Set "skill" in the message metadata to one of ${skills}.`)
}

/** An A2A client expects an answer, so the only handler that gives one is preferred to `receive` handlers. */
function defaultSkill(operations: readonly OperationDescription[]): string {
  const answering = operations.filter(({ kind }) => kind !== 'message')
  const candidates = answering.length > 0 ? answering : operations
  return candidates.length === 1 ? candidates[0]!.type : '*'
}
