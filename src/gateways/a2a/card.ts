/** Builds the A2A agent card of a mesh agent. */

import { AgentCard } from '@a2a-js/sdk'
import { fingerprint } from '../../base/core/fingerprint.ts'
import type { AgentDescription } from '../../contracts/types.ts'

/** How the listener authenticates its clients. */
export interface ListenerSecurity {
  readonly bearer: boolean
  readonly mutual: boolean
}

const MODES = ['text/plain', 'application/json', 'application/octet-stream']

/** Builds an agent's card, with one skill per operation. Skills have no schemas, so an extension carries them. */
export function cardOf(agent: AgentDescription, url: string, security?: ListenerSecurity): AgentCard {
  const { name, description = `The agent "${name}"`, tags, operations } = agent
  const securitySchemes = {
    ...(security?.bearer && { bearer: { httpAuthSecurityScheme: { scheme: 'Bearer' } } }),
    ...(security?.mutual && { mutual: { mtlsSecurityScheme: {} } })
  }
  const required = Object.keys(securitySchemes).map((scheme) => [scheme, { list: [] }])
  return AgentCard.fromJSON({
    name,
    description,
    version: fingerprint(JSON.stringify(operations)).toString(36),
    supportedInterfaces: ['1.0', '0.3'].flatMap((protocolVersion) =>
      ['JSONRPC', 'HTTP+JSON'].map((protocolBinding) => ({ url, protocolBinding, protocolVersion }))
    ),
    capabilities: {
      streaming: true,
      pushNotifications: false,
      extensions: [
        {
          uri: 'urn:phoenix-mesh:a2a:skills:1',
          description: 'Select a skill with "skill" in the message metadata. The parameters hold its JSON Schemas.',
          params: Object.fromEntries(operations.map(({ type, input, output }) => [type, { input, output }]))
        }
      ]
    },
    securitySchemes,
    securityRequirements: required.length === 0 ? [] : [{ schemes: Object.fromEntries(required) }],
    defaultInputModes: MODES,
    defaultOutputModes: MODES,
    skills: operations.map(({ type, kind, description, input }) => ({
      id: type,
      name: type,
      description: description ?? `Handles ${kind}s of type "${type}"`,
      tags: tags.length > 0 ? tags : [kind],
      inputModes: input?.type === 'object' ? ['application/json'] : []
    }))
  })
}
