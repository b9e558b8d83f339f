package com.alibaba.nacos.client.remote;

import com.alibaba.nacos.common.http.client.HttpClientRequestInterceptor;
import com.alibaba.nacos.common.http.client.response.HttpClientResponse;
import com.alibaba.nacos.common.model.RequestHttpEntity;
import java.net.URI;

/**
 * Replaces the one class that nacos-client 3.3.0 loads and nacos-client-basic 3.2.1 lacks. It leaves
 * HTTP requests unchanged.
 */
public class RequestIdHttpClientRequestInterceptor implements HttpClientRequestInterceptor {
  @Override
  public boolean isIntercept(URI uri, String method, RequestHttpEntity request) {
    return false;
  }

  @Override
  public HttpClientResponse intercept() {
    throw new IllegalStateException("no request is intercepted");
  }
}
