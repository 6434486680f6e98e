import {
  type JSONRPCMessage,
  type JSONRPCRequest,
  Server,
  type ServerContext,
  type Transport
} from '@modelcontextprotocol/server'
import { isJsonObject } from '../../json-values.ts'
import { withDigits } from '../large-integers.ts'
import type { Outcome, RpcError, RpcMessage } from '../relay/frames.ts'

/** Carries an error past the SDK, which changes some codes and drops unknown fields. */
class RelayedError {
  readonly error: RpcError

  constructor(error: RpcError) {
    this.error = error
  }
}

/** The SDK's server, with a way to answer requests that bypasses its validation. */
export class RelayServer extends Server {
  /** Serves every method that has no handler of its own. */
  relay(serve: (request: JSONRPCRequest, context: ServerContext) => Promise<Outcome>): void {
    this.fallbackRequestHandler = async (request, context) => {
      const outcome = await serve(request, context)
      if ('result' in outcome) return withDigits(outcome.result)
      this.#unwrapErrors(this.transport)
      const { code, message } = outcome.error
      throw Object.assign(new Error(message), { code, data: new RelayedError(outcome.error) })
    }
  }

  /** For a server of one request. The SDK answers an unknown method with HTTP 404 only if it finds no handler. */
  stopRelaying(): void {
    delete this.fallbackRequestHandler
  }

  /** For a server of one request. The SDK's 2025 HTTP transport passes on a copy that lacks keys named `__proto__`. */
  restoreParams(params: unknown): void {
    const relay = this.fallbackRequestHandler
    if (relay === undefined || !isJsonObject(params)) return
    this.fallbackRequestHandler = (request, context) => relay({ ...request, params }, context)
  }

  /** A client that has gone needs no notification. */
  sendRaw(notification: RpcMessage): void {
    this.transport?.send(withDigits({ jsonrpc: '2.0', ...notification }) as JSONRPCMessage).catch(() => {})
  }

  /** The only patch of an SDK object. The SDK recognises its own transports by class, so they cannot be wrapped. */
  #unwrapErrors(transport: Transport | undefined): void {
    if (transport === undefined || Object.hasOwn(transport, 'send')) return
    const send = transport.send.bind(transport)
    transport.send = (message, options) => {
      const data = 'error' in message ? message.error.data : undefined
      return send(data instanceof RelayedError ? { ...message, error: withDigits(data.error) } : message, options)
    }
  }
}
