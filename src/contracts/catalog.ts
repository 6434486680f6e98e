import { DIGEST_KEY } from '../../protocols/discovery/constants.ts'
import type { AgentDescription, DeclaredOperation, Query } from '../../protocols/discovery/messages.ts'
import { fingerprint } from '../base/core/fingerprint.ts'
import type { Directory } from '../directory/types.ts'
import type { Membership } from '../membership/types.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import { merge, providedKeys, satisfies } from './core/descriptions.ts'
import type { CompiledContract } from './define.ts'
import { inputSchemaOf } from './json-schema/export.ts'
import { detailsIn } from './summaries.ts'

export interface CatalogComponents {
  membership: Membership
  directory: Directory
  authority: Pick<Authorizer, 'open' | 'check' | 'mayHost' | 'onChange'>
}

/** The schemas by which gateways refuse data, by validator. Each is exported when a gateway first asks for it. */
const enforced = new WeakMap<object, ReturnType<typeof inputSchemaOf>>()

/** The descriptions of this node's agent instances. Keeps the membership digest and the directory in step with them. */
export class Catalog {
  readonly #components: CatalogComponents
  readonly #changed: () => void
  readonly #instances = new Map<string, AgentDescription>()
  readonly #contracts = new Map<string, CompiledContract>()
  /** Reference counts of the provided directory keys. */
  readonly #keys = new Map<string, number>()
  /** A hash chain over all changes. It never returns to an earlier value, so it can validate cached answers. */
  #digest = 0

  constructor(components: CatalogComponents, changed: () => void) {
    this.#components = components
    this.#changed = changed
    components.authority.onChange((cause) => {
      // Every node sees a role change. If each announced it, a join would cost a message from every member.
      if (cause === 'rules' && this.#instances.size > 0) this.#announce('rules')
      else changed()
    })
  }

  /** Adds or updates an instance. One without handlers cannot be called and is not listed. */
  set(instance: string, description: AgentDescription, contract?: CompiledContract): void {
    if (description.operations.length === 0) return
    if (contract !== undefined) this.#contracts.set(instance, contract)
    this.#count(description, 1)
    this.#count(this.#instances.get(instance), -1)
    this.#instances.set(instance, description)
    this.#announce(instance)
  }

  delete(instance: string): void {
    this.#contracts.delete(instance)
    this.#count(this.#instances.get(instance), -1)
    if (this.#instances.delete(instance)) this.#announce(instance)
  }

  /** Resolves once the directory has the instance's tags and types. */
  async provided(instance: string): Promise<void> {
    const description = this.#instances.get(instance)
    if (description === undefined) return
    await Promise.all(providedKeys(description).map((key) => this.#components.directory.provided(key)))
  }

  /** The contracts of an agent's instances on this node, by instance. */
  contractsOf(name: string): Map<string, CompiledContract> {
    return new Map(this.#contracts.entries().filter(([, { description }]) => description.name === name))
  }

  /** The matching agents, reduced to the operations that the query's caller on `peer` may use. */
  answer(query: Query, peer: string): AgentDescription[] {
    if (query.hosting) return this.#declared(query, peer)
    const agents = this.#permitted(query, peer)
    return query.digests === undefined ? agents : detailsIn(agents, query.digests)
  }

  /** A node that may host an agent receives its callers' data, so it may know every input of the contract. */
  #declared(query: Query, peer: string): AgentDescription[] {
    const { authority } = this.#components
    const matching = this.#contracts
      .values()
      .filter(({ description }) => satisfies(description, query) && authority.mayHost(description.name, peer))
    return merge(
      matching.map(({ description: { name, operations }, handle, receive }) => {
        const declared = operations.map(({ type, kind }): DeclaredOperation => {
          const validator = handle.get(type) ?? receive.get(type)
          if (validator && !enforced.has(validator)) enforced.set(validator, inputSchemaOf(validator, true))
          const input = validator && enforced.get(validator)
          return { type, kind, validated: validator !== undefined, ...(input !== undefined && { input }) }
        })
        return { name, tags: [], operations: declared, instances: 1 }
      })
    )
  }

  #permitted(query: Query, peer: string): AgentDescription[] {
    const { authority } = this.#components
    const matching = this.#instances.values().filter((agent) => satisfies(agent, query))
    if (authority.open) return merge(matching)
    const from = query.external ? { peer, certificate: query.caller ?? '' } : { peer, agent: query.caller }
    const permitted = matching.map((agent) => ({
      ...agent,
      operations: agent.operations.filter(
        ({ kind, type }) => !authority.check(kind === 'message' ? 'send' : 'request', from, agent.name, type).refusal
      )
    }))
    return merge(permitted.filter((agent) => satisfies(agent, query)))
  }

  #count(description: AgentDescription | undefined, delta: 1 | -1): void {
    if (description === undefined) return
    const { directory } = this.#components
    for (const key of providedKeys(description)) {
      const before = this.#keys.get(key) ?? 0
      if (before === 0) directory.provide(key)
      if (before + delta > 0) this.#keys.set(key, before + delta)
      else {
        this.#keys.delete(key)
        directory.withdraw(key)
      }
    }
  }

  #announce(change: string): void {
    const { membership } = this.#components
    this.#digest = fingerprint(`${this.#digest} ${change}`)
    if (this.#instances.size === 0) membership.delete(DIGEST_KEY)
    else membership.set(DIGEST_KEY, this.#digest.toString(36))
    this.#changed()
  }
}
