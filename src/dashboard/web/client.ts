/** Client of the calls in `../api.ts`. */

import type { Calls, Failure, StreamFailure, Streams } from '../api.ts'

/** The code of a failure to reach the dashboard's server. */
const UNREACHABLE = 'ERR_UNREACHABLE'

const TOKEN = new URLSearchParams(location.search).get('token') ?? ''

class CallError extends Error implements Failure {
  readonly code: string

  constructor({ code, message }: Failure) {
    super(message)
    this.code = code
  }
}

export function failureOf(error: unknown): Failure {
  if (error instanceof CallError) return error
  return {
    code: UNREACHABLE,
    message: 'The dashboard server does not answer. Check that phoenix dashboard is running.'
  }
}

async function post(name: string, params: unknown, init: RequestInit): Promise<Response> {
  const headers = { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' }
  const response = await fetch(`api/${name}`, { ...init, method: 'POST', headers, body: JSON.stringify(params) })
  if (response.ok) return response
  const { code, detail } = await response.json()
  throw new CallError({ code, message: detail })
}

export async function call<Name extends keyof Calls>(
  name: Name,
  params: Parameters<Calls[Name]>[0],
  init: RequestInit = {}
): Promise<ReturnType<Calls[Name]>> {
  return (await post(name, params, init)).json()
}

export async function* stream<Name extends keyof Streams>(
  name: Name,
  params: Parameters<Streams[Name]>[0],
  signal: AbortSignal
): AsyncGenerator<ReturnType<Streams[Name]>> {
  const response = await post(name, params, { signal })
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader()
  let partial = ''
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    // Splitting only the new text keeps a long line linear.
    const lines = chunk.value.split('\n')
    lines[0] = partial + lines[0]
    partial = lines.pop()!
    for (const line of lines) {
      const item = JSON.parse(line)
      if (item.kind === 'failure') throw new CallError((item as StreamFailure).error)
      yield item
    }
  }
}
