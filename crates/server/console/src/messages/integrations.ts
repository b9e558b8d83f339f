// English and Chinese text of endpoints and webhooks.

export const INTEGRATIONS = {
  integrationsDescription: [
    "Other systems that the cluster notifies of changes or queries during a rollout.",
    "集群在变更时通知、或在分批发布时查询的外部系统。",
  ],
  integrationNameTaken: ["This name is already in use.", "该名称已被使用。"],
  integrationNameInvalid: [
    "Use at most 64 letters, digits and . _ -, and start with a letter or digit.",
    "最多 64 个字符，只能包含字母、数字和 . _ -，且以字母或数字开头。",
  ],
  integrationSaved: ["Saved {name}.", "已保存 {name}。"],
  integrationDeleted: ["Deleted {name}.", "已删除 {name}。"],
  secretUnreadable: ["Secret must be set again", "需重新设置密钥"],

  endpoint: ["Endpoint", "端点"],
  endpoints: ["Endpoints", "端点"],
  endpointsText: [
    "The URLs that webhooks and the Prometheus and HTTP gates may call.",
    "Webhook 以及 Prometheus 和 HTTP 门禁可以调用的地址。",
  ],
  noEndpoints: ["No endpoints.", "没有端点。"],
  endpointAdd: ["Add endpoint", "添加端点"],
  endpointEdit: ["Edit endpoint", "编辑端点"],
  endpointNamespacesHint: [
    "The namespace IDs that may use it. * matches any characters.",
    "可使用此端点的命名空间 ID。* 匹配任意字符。",
  ],
  endpointAuthorization: ["Authorization", "认证"],
  endpointHeader: ["Authorization header (optional)", "Authorization 请求头（可选）"],
  endpointHeaderHint: [
    "For example, Bearer TOKEN. It is stored encrypted and never shown again.",
    "例如 Bearer TOKEN。将加密保存，且不再显示。",
  ],
  endpointHeaderReplaced: [
    "The stored header is discarded. Enter it again if the endpoint needs one.",
    "已保存的请求头将被丢弃。如仍需要，请重新输入。",
  ],
  endpointKeepHeader: ["Keep the stored Authorization header", "保留已保存的 Authorization 请求头"],
  endpointInUse: [
    "A webhook uses this endpoint. Delete the webhook first.",
    "有 Webhook 正在使用此端点，请先删除该 Webhook。",
  ],
  endpointHeaderStored: ["Header stored", "已保存请求头"],
  deleteTitle_endpoints: ["Delete endpoint {name}?", "删除端点 {name}？"],
  deleteText_endpoints: [
    "Gates that use this endpoint will give no result, which stops their rollouts.",
    "使用此端点的门禁将没有结果，相应的发布单无法继续。",
  ],

  webhooks: ["Webhooks", "Webhook"],
  webhooksText: [
    "Signed events, delivered in order and at least once. They contain no configuration content.",
    "带签名的事件，按顺序至少投递一次，不包含配置内容。",
  ],
  noWebhooks: ["No webhooks.", "没有 Webhook。"],
  webhookNeedsEndpoint: [
    "To add a webhook, first add an endpoint with the receiver's URL.",
    "请先为接收方的地址添加端点，再添加 Webhook。",
  ],
  webhookAdd: ["Add webhook", "添加 Webhook"],
  webhookEdit: ["Edit webhook", "编辑 Webhook"],
  webhookEvents: ["Events", "事件"],
  webhookEventsHint: ["Comma-separated event types. Leave empty for all.", "事件类型，用逗号分隔。留空表示全部。"],
  webhookAllEvents: ["All events", "所有事件"],
  webhookLag: ["Lag", "延迟"],
  webhookNoLag: ["None", "无"],
  webhookLastDelivery: ["Last delivery", "最近投递"],
  webhookState_active: ["Active", "正常"],
  webhookState_failing: ["Failing", "投递失败"],
  webhookState_disabled: ["Disabled by the receiver", "已被接收方停用"],
  webhookState_suspended: ["Suspended after a restore", "集群恢复后已暂停"],
  webhookTest: ["Test", "测试"],
  webhookTestDelivered: ["Delivered a test event to {name}.", "已向 {name} 投递测试事件。"],
  webhookTestFailed: ["The test event was not delivered to {name}: {reason}", "未能向 {name} 投递测试事件：{reason}"],
  webhookSecretTitle: ["Signing secret of {name}", "{name} 的签名密钥"],
  webhookSecretUsage: [
    "The receiver verifies the webhook-signature header with this secret, as specified by Standard Webhooks.",
    "接收方按照 Standard Webhooks 规范，使用此密钥校验 webhook-signature 请求头。",
  ],
  webhookRotate: ["Rotate secret", "轮换密钥"],
  webhookRotateText: [
    "Events are signed with both the old and the new secret for 24 hours.",
    "24 小时内，事件将同时使用新旧两个密钥签名。",
  ],
  webhookSkip: ["Skip event", "跳过事件"],
  webhookSkipAll: ["Skip all pending events", "跳过所有待投递事件"],
  webhookSkipText: ["The receiver never gets a skipped event.", "被跳过的事件不会再投递给接收方。"],
  deleteTitle_webhooks: ["Delete webhook {name}?", "删除 Webhook {name}？"],
  deleteText_webhooks: ["Its secret and undelivered events are discarded.", "其密钥和未投递的事件将被丢弃。"],
} as const;
