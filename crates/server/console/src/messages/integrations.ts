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
  integrationChanged: [
    "Nothing was saved, because another user changed {name} in a way that affects its credentials. Close the dialog and review it.",
    "其他用户对 {name} 的修改会影响其凭据，未保存任何内容。请关闭对话框并重新确认。",
  ],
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
    "One namespace ID that may use it. * matches any characters.",
    "可使用此端点的一个命名空间 ID。* 匹配任意字符。",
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
  endpointUrlMasked: [
    "*** hides a token. Leave the URL unchanged to keep it, or enter a complete URL.",
    "*** 表示已隐藏的令牌。不修改 URL 即可保留令牌，否则请输入完整的 URL。",
  ],
  endpointExtraHeaders: ["Extra headers (optional)", "其他请求头（可选）"],
  endpointExtraHeadersHint: [
    "One Name: value per line. The values are stored encrypted and never shown again.",
    "每行一个，格式为 Name: value。值将加密保存，且不再显示。",
  ],
  endpointExtraHeadersReplaced: [
    "The stored headers are discarded. Enter the ones that the endpoint needs, one Name: value per line.",
    "已保存的请求头将被丢弃。如仍需要，请重新输入，每行一个，格式为 Name: value。",
  ],
  endpointExtraHeadersInvalid: [
    "Write each header as Name: value, and use each name once.",
    "每个请求头的格式须为 Name: value，且名称不能重复。",
  ],
  endpointKeepExtraHeaders: ["Keep the stored headers: {names}", "保留已保存的请求头：{names}"],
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
    "Signed events or chat messages, delivered in order and at least once. They contain no configuration content.",
    "带签名的事件或群消息，按顺序至少投递一次，不包含配置内容。",
  ],
  noWebhooks: ["No webhooks.", "没有 Webhook。"],
  webhookNeedsEndpoint: [
    "To add a webhook, first add an endpoint with the receiver's URL.",
    "请先为接收方的地址添加端点，再添加 Webhook。",
  ],
  webhookAdd: ["Add webhook", "添加 Webhook"],
  webhookEdit: ["Edit webhook", "编辑 Webhook"],
  webhookFormat: ["Format", "消息格式"],
  webhookFormat_standard: ["Standard Webhooks", "Standard Webhooks"],
  webhookFormat_slack: ["Slack", "Slack"],
  webhookFormat_dingtalk: ["DingTalk", "钉钉"],
  webhookFormat_feishu: ["Feishu (Lark)", "飞书"],
  webhookFormat_wecom: ["WeCom", "企业微信"],
  webhookBotSecret: ["Signing secret of the bot (optional)", "机器人的签名密钥（可选）"],
  webhookBotSecretHint: [
    "Required if the bot verifies signatures. It is stored encrypted and never shown again.",
    "机器人启用签名校验（加签）时必填。将加密保存，且不再显示。",
  ],
  webhookBotSecretKept: ["Leave empty to keep the stored secret.", "留空则保留已保存的密钥。"],
  webhookChatEventsHint: [
    "Select none for approval requests, emergencies, pauses, rollbacks, and services that go down or recover.",
    "不选表示审批请求、紧急发布、暂停、回滚，以及服务不可用和恢复。",
  ],
  webhookEvents: ["Events", "事件"],
  webhookEventsHint: ["Select none for all events.", "不选表示所有事件。"],
  webhookDataIdHint: ["Also matches service names.", "同时用于匹配服务名。"],
  webhookAllEvents: ["All events", "所有事件"],
  webhookLag: ["Lag", "延迟"],
  webhookNoLag: ["None", "无"],
  webhookLastDelivery: ["Last delivery", "最近投递"],
  webhookState_active: ["Active", "正常"],
  webhookState_unmatched: ["Receives no events", "收不到事件"],
  webhookNoNamespace: [
    "No namespace matches both the filter {filter} and the endpoint's {allowed}.",
    "没有同时匹配过滤条件 {filter} 和端点范围 {allowed} 的命名空间。",
  ],
  webhookState_undelivered: ["Last event not delivered", "上一个事件未送达"],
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

  webhookError_endpoint: ["The endpoint is missing or not allowed.", "端点不存在或不允许使用。"],
  webhookError_dns: ["Cannot resolve the endpoint's host.", "无法解析端点的主机名。"],
  webhookError_address_denied: [
    "The address is not in outbound_networks, or belongs to this cluster.",
    "端点地址不在 outbound_networks 允许的范围内，或属于本集群的节点。",
  ],
  webhookError_secret_unreadable: [
    "The cluster secret has changed. Set the secret again.",
    "集群密钥已变更，无法解密。请重新设置密钥。",
  ],
  webhookError_connect: ["Cannot connect to the endpoint.", "无法连接端点，请检查地址以及接收方是否在运行。"],
  webhookError_tls: ["The TLS handshake failed.", "TLS 握手失败，请检查协议和接收方的证书。"],
  webhookError_timeout: ["The request timed out.", "请求超时，接收方没有响应。"],
  webhookError_invalid_response: [
    "The response is incomplete, invalid or too large.",
    "接收方的响应不完整、无效或过大。",
  ],
  webhookError_status: ["The receiver responded with status {response}.", "接收方返回状态码 {response}。"],
  webhookError_chat_unavailable: [
    "The chat service is unavailable ({response}).",
    "群消息服务暂时不可用（{response}）。",
  ],
  webhookError_chat_rate_limit: [
    "The bot's rate limit was exceeded ({response}).",
    "超出机器人的发送频率限制（{response}）。",
  ],
  webhookError_chat_message: [
    "The chat service rejected a message, which was discarded.",
    "消息被群消息服务拒绝，已丢弃。",
  ],
  webhookError_chat_bot: [
    "The bot accepts no messages ({response}). Check its URL, secret, keywords, IP allowlist and group, and the node's clock.",
    "机器人拒收消息（{response}）。请检查 URL、签名密钥、关键词（Quorate）、IP 白名单、群状态和节点时钟。",
  ],
  webhookError_chat_unexpected: [
    "Unexpected response ({response}). Check the URL and the format.",
    "响应不符合预期（{response}）。请检查 URL 和消息格式。",
  ],

  integrationField_url: [
    "Enter a complete HTTP or HTTPS URL without credentials, a fragment or ***.",
    "请输入完整的 http:// 或 https:// 地址，不能包含用户名、密码、# 或 ***。",
  ],
  integrationField_authorization: [
    "The Authorization header is malformed or too long.",
    "Authorization 请求头格式有误或过长。",
  ],
  integrationField_headers: [
    "Enter at most 16 valid headers. Authorization, Host and transport headers are reserved.",
    "请求头无效：最多 16 个，且不能使用 Authorization、Host、Content-Type 等保留名称。",
  ],
  integrationField_secret: ["The signing secret is invalid.", "签名密钥无效。"],
  integrationField_types: ["An event type is unknown, or there are too many.", "事件类型未知或数量过多。"],
  integrationField_namespace: ["The endpoint does not allow this namespace.", "该端点不允许此命名空间。"],
  onePatternRule: [
    "Enter one name, not a list. Only * is a wildcard.",
    "只能输入一个名称，不支持列表。通配符仅支持 *。",
  ],
} as const;
