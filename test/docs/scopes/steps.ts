export declare const data: { userId: string; topic: string; prompt: string; cents: number }
export declare const urls: string[]
export declare function model(prompt: string, options?: { signal: AbortSignal }): Promise<string>
export declare function largeModel(prompt: string): Promise<string>
export declare function smallModel(prompt: string): Promise<string>
export declare function loadUser(id: string): Promise<{ name: string }>
export declare function charge(cents: number, options: { idempotencyKey: string }): Promise<void>
export declare function save(text: string): Promise<void>
export declare function mail(text: string): Promise<void>
