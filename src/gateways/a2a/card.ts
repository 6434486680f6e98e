/** Builds the A2A agent card of a mesh agent. */

import { AgentCard } from '@a2a-js/sdk'
import { fingerprint } from '../../base/core/fingerprint.ts'
import { describesObject } from '../../contracts/json-schema/tagged-forms.ts'
import type { AgentDescription } from '../../contracts/types.ts'
import { RELAY_TAG } from '../expose.ts'

/** How the listener authenticates its clients. */
export interface ListenerSecurity {
  readonly bearer: boolean
  readonly mutual: boolean
  /** The OAuth issuer whose JWTs are accepted as bearer tokens. */
  readonly issuer?: string | undefined
}

const MODES = ['text/plain', 'application/json', 'application/octet-stream', '*/*']

/** Builds an agent's card, with one skill per operation. Skills have no schemas, so an extension carries them. */
export function cardOf(agent: AgentDescription, url: string, security?: ListenerSecurity): AgentCard {
  const { name, description = `The agent "${name}"` } = agent
  const isRelay = agent.tags.includes(RELAY_TAG)
  const tags = agent.tags.filter((tag) => tag !== RELAY_TAG)
  // A relay's catch-all handler and stream type are not skills of the remote agent.
  const skills = agent.operations.filter(({ type, kind }) => !isRelay || (kind === 'request' && type !== '*'))
  const operations = skills.length > 0 ? skills : agent.operations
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
    ...securityOf(security),
    defaultInputModes: MODES,
    defaultOutputModes: MODES,
    skills: operations.map(({ type, kind, description, input }) => ({
      id: type,
      name: type,
      description: description ?? `Handles ${kind}s of type "${type}"`,
      tags: tags.length > 0 ? tags : [kind],
      inputModes: describesObject(input) ? ['application/json'] : []
    }))
  })
}

/** The token schemes are alternatives. A listener with mutual TLS needs the certificate with each of them. */
function securityOf({ bearer, mutual, issuer }: ListenerSecurity = { bearer: false, mutual: false }): object {
  const openIdConnectUrl = `${issuer?.replace(/\/$/, '')}/.well-known/openid-configuration`
  const tokens = {
    ...(bearer && { bearer: { httpAuthSecurityScheme: { scheme: 'Bearer', ...(issuer && { bearerFormat: 'JWT' }) } } }),
    ...(bearer && issuer && { oauth: { openIdConnectSecurityScheme: { openIdConnectUrl } } })
  }
  const certificate = mutual ? ['mutual'] : []
  const alternatives = bearer ? Object.keys(tokens).map((name) => [name, ...certificate]) : mutual ? [certificate] : []
  return {
    securitySchemes: { ...tokens, ...(mutual && { mutual: { mtlsSecurityScheme: {} } }) },
    securityRequirements: alternatives.map((names) => ({
      schemes: Object.fromEntries(names.map((name) => [name, { list: [] }]))
    }))
  }
}
